/** Extracts the doc comments in src/api for the calls of the operation table. */
import path from "node:path";
import ts from "typescript";

const root = path.join(import.meta.dirname, "..");

/** A table of operations, and the interface whose methods they are. */
export interface OperationTable {
  readonly table: string;
  /** Its file in src/api/operations. */
  readonly file: string;
  readonly methods: string;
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
  }

  /** The doc comment of a call's method, and the error codes from its `@throws` tags. */
  call(
    group: OperationTable,
    name: string,
  ): { readonly text: string; readonly codes: readonly string[] } {
    const { file, methods } = group;
    const api = methods === "Lockd" ? "lockd" : file;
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
    return this.#propertyType(call, part);
  }

  /** The comment on the call's entry in the operation table. */
  entry({ file, table }: OperationTable, name: string): string | undefined {
    return this.of(this.#exported(`src/api/operations/${file}.ts`, table), name);
  }

  of(type: ts.Type | undefined, name: string): string | undefined {
    return this.#text(type?.getProperty(name));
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

  #text(symbol: ts.Symbol | undefined): string | undefined {
    const text = displayed(symbol?.getDocumentationComment(this.#checker));
    return text === "" ? undefined : text;
  }
}

/** Flattens a comment to plain text, replacing links with their target's name. */
function displayed(parts: readonly ts.SymbolDisplayPart[] = []): string {
  const text = ts.displayPartsToString([...parts]);
  return text
    .replace(/\{@link (\S+?)\}/g, "$1")
    .replace(/\s+/g, " ")
    .trim();
}
