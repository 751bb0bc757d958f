/** Extracts the doc comments in src/api for the calls of the operation table. */
import path from "node:path";
import ts from "typescript";
import { type FieldRow, rowsOf } from "../src/api/operations/fields.ts";
import type { AnyOperation } from "../src/api/operations/operation.ts";

const root = path.join(import.meta.dirname, "..");

/** A table of operations, and the interface whose methods they are. */
export interface OperationTable {
  readonly table: string;
  /** Its file in src/api/operations. */
  readonly file: string;
  readonly methods: string;
  readonly calls: Readonly<Record<string, AnyOperation>>;
}

/** Methods that stand for more than one call. */
const methodOf: Readonly<Record<string, string>> = {
  commit: "apply",
  rollback: "apply",
  dequeueWithState: "dequeue",
  subscribeWithState: "subscribe",
};

/** Reads comments off the types of the table. */
export class Comments {
  readonly #program: ts.Program;
  readonly #checker: ts.TypeChecker;
  /** What HTTP calls the fields and methods of all tables. */
  readonly #wireNames: ReadonlyMap<string, string>;

  constructor(tables: readonly OperationTable[]) {
    const files = tables.map(({ file }) => path.join(root, `src/api/operations/${file}.ts`));
    this.#program = ts.createProgram(files, {
      target: ts.ScriptTarget.ESNext,
      module: ts.ModuleKind.NodeNext,
      lib: ["lib.es5.d.ts"],
      types: [],
      strict: true,
      noEmit: true,
      allowImportingTsExtensions: true,
    });
    this.#checker = this.#program.getTypeChecker();
    const calls = tables.flatMap((table) => Object.entries(table.calls));
    const rows = calls.flatMap(([, { request, response }]) =>
      [request, response].flatMap(deepRows),
    );
    const paths = calls.map(([name, call]) => [name, call.path] as const);
    // A single word needs its call to tell what it means.
    this.#wireNames = new Map(
      [...paths, ...rows.map(wireName)].filter(([name]) => /[A-Z]/.test(name)),
    );
  }

  /** The doc comment of a call's method, and the error codes from its `@throws` tags. */
  call(
    group: OperationTable,
    name: string,
  ): { readonly text: string; readonly codes: readonly string[] } {
    const { file, methods } = group;
    const api = methods === "Transport" ? "lockd" : file;
    const type = this.#exported(`src/api/${api}.ts`, methods);
    const method = type?.getProperty(methodOf[name] ?? name);
    const tags = method?.getJsDocTags(this.#checker) ?? [];
    const thrown = tags.filter((tag) => tag.name === "throws").map((tag) => displayed(tag.text));
    const words = thrown.join(" ").match(/\w+/g) ?? [];
    const [as, other = ""] = words;
    return {
      text: this.#text(method) ?? "",
      codes: as === "as" ? this.call(group, other).codes : words,
    };
  }

  /** The type of a call's request or response, whose fields carry the comments. */
  typeOfPart(
    { file, table }: OperationTable,
    name: string,
    part: "request" | "response",
  ): ts.Type | undefined {
    const call = this.#propertyType(this.#exported(`src/api/operations/${file}.ts`, table), name);
    return this.#propertyType(call, part)?.aliasTypeArguments?.[0];
  }

  /** The comment on the call's entry in the operation table. */
  entry({ file, table }: OperationTable, name: string): string | undefined {
    return this.of(this.#exported(`src/api/operations/${file}.ts`, table), name);
  }

  /** @param beside the fields of the same object, whose names win over those of other calls */
  of(type: ts.Type | undefined, name: string, beside?: readonly FieldRow[]): string | undefined {
    return this.#text(type?.getProperty(name), beside);
  }

  /** Whether a property always has a value, and the type of that value or of its items. */
  valueOf(owner: ts.Type | undefined, name: string): { isDefined: boolean; type?: ts.Type } {
    const declared = this.#propertyType(owner, name);
    if (declared === undefined) return { isDefined: false };
    const value = declared.getNonNullableType();
    const isDefined = !this.#checker.isTypeAssignableTo(this.#checker.getUndefinedType(), declared);
    return { isDefined, type: value.getNumberIndexType() ?? value };
  }

  /** Undefined unless the type is an interface. */
  nameOf(type: ts.Type | undefined): string | undefined {
    return type?.isClassOrInterface() ? type.symbol.name : undefined;
  }

  /** An interface that one of the files in src/api exports. */
  typeNamed(name: string): ts.Type | undefined {
    const files = this.#program
      .getSourceFiles()
      .map(({ fileName }) => path.relative(root, fileName));
    return files.map((file) => this.#exported(file, name)).find(Boolean);
  }

  #propertyType(type: ts.Type | undefined, name: string): ts.Type | undefined {
    const property = type?.getProperty(name);
    return property && this.#checker.getTypeOfSymbol(property);
  }

  #exported(file: string, name: string): ts.Type | undefined {
    const source = this.#program.getSourceFile(path.join(root, file));
    const module = source && this.#checker.getSymbolAtLocation(source);
    const symbols = module === undefined ? [] : this.#checker.getExportsOfModule(module);
    const symbol = symbols.find((one) => one.name === name);
    if (symbol === undefined) return undefined;
    return symbol.flags & ts.SymbolFlags.Interface
      ? this.#checker.getDeclaredTypeOfSymbol(symbol)
      : this.#checker.getTypeOfSymbol(symbol);
  }

  /** A comment in the words of HTTP. One that only points to another is replaced by that. */
  #text(symbol: ts.Symbol | undefined, beside: readonly FieldRow[] = []): string | undefined {
    const text = displayed(symbol?.getDocumentationComment(this.#checker));
    const [, owner, property = ""] = /^See `?(\w+)\.(\w+)`?\.$/.exec(text) ?? [];
    if (owner !== undefined) return this.of(this.typeNamed(owner), property, beside);
    const own = new Map(beside.map(wireName));
    const translated = text
      .replace("was `exact`", "had `X-Lockd-Exact-Seconds`")
      .replace(/`(?:[A-Z]\w+\.)?(\w+)`/g, (whole, name: string) => {
        const wire = own.get(name) ?? this.#wireNames.get(name);
        return wire === undefined ? whole : `\`${wire}\``;
      })
      .replace(/\bundefined\b/g, "absent")
      .replace(/\bUndefined\b/g, "Absent");
    return translated || undefined;
  }
}

function deepRows(fields: object): FieldRow[] {
  return rowsOf(fields).flatMap((row) => [row, ...deepRows(row.field.of ?? {})]);
}

function wireName({ name, wire, field }: FieldRow): readonly [string, string] {
  return [name, field.header ?? (field.headerOnly && field.orHeader) ?? wire];
}

/** Flattens a comment to plain text, replacing links with their target's name. */
function displayed(parts: readonly ts.SymbolDisplayPart[] = []): string {
  const text = ts.displayPartsToString([...parts]);
  return text
    .replace(/\{@link (\S+?)\}/g, "$1")
    .replace(/\s+/g, " ")
    .trim();
}
