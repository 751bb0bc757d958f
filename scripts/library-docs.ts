/**
 * Writes docs/reference/library.md from the declarations and doc comments of everything that
 * src/index.ts exports: `npm run docs`.
 */
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import ts from "typescript";

const root = path.join(import.meta.dirname, "..");

export const libraryPageFile = path.join(root, "docs/reference/library.md");

export interface Export {
  readonly name: string;
  /** The declaring file, from the project's root. */
  readonly file: string;
  readonly node: ts.Statement;
}

/** The page's sections. An export goes into the last one whose pattern matches its file. */
const sections: readonly (readonly [title: string, files: RegExp])[] = [
  ["Clients", /^/],
  ["Calls and bodies", /call-types|correlation|trace-context/],
  ["Leases, states and attachments", /lease-types|transport-call|document/],
  ["Transactions and islands", /txn|transactions|tc-calls/],
  ["Queues", /queue|consumers/],
  ["Queries and events", /query-types|observation/],
  ["LQL", /lql/],
  ["Standalone functions", /free-functions/],
  ["Errors", /error/],
];

function parse(file: string): ts.SourceFile {
  const text = readFileSync(path.join(root, file), "utf8");
  return ts.createSourceFile(file, text, ts.ScriptTarget.Latest, true);
}

function targetOf(file: string, specifier: ts.Expression): string {
  return path.posix.join(path.posix.dirname(file), (specifier as ts.StringLiteral).text);
}

/** The declaration behind a name that a file declares or imports. */
function lookUp(source: ts.SourceFile, name: string): Export | undefined {
  const file = source.fileName;
  for (const node of source.statements) {
    if (declaredName(node) === name) return { name, file, node };
    if (!ts.isImportDeclaration(node)) continue;
    const bindings = node.importClause?.namedBindings;
    const elements = bindings && ts.isNamedImports(bindings) ? bindings.elements : [];
    const imported = elements.find((element) => element.name.text === name);
    if (imported === undefined) continue;
    const original = (imported.propertyName ?? imported.name).text;
    return exportsOf(targetOf(file, node.moduleSpecifier)).find((one) => one.name === original);
  }
  return undefined;
}

function declaredName(node: ts.Statement): string | undefined {
  const declaration = ts.isVariableStatement(node) ? node.declarationList.declarations[0] : node;
  return ts.getNameOfDeclaration(declaration as ts.Declaration)?.getText();
}

/** Everything that a file exports, with re-exports followed to their declarations. */
export function exportsOf(file: string): Export[] {
  const source = parse(file);
  return source.statements.flatMap((node): Export[] => {
    if (!ts.isExportDeclaration(node)) {
      const name = declaredName(node);
      return name !== undefined && node.getText().startsWith("export")
        ? [{ name, file, node }]
        : [];
    }
    const { exportClause, moduleSpecifier } = node;
    if (exportClause !== undefined && ts.isNamespaceExport(exportClause)) {
      return [{ name: exportClause.name.text, file, node }];
    }
    const others = moduleSpecifier && exportsOf(targetOf(file, moduleSpecifier));
    if (exportClause === undefined) return others ?? [];
    return exportClause.elements.map(({ name, propertyName = name }) => {
      const found = others
        ? others.find((one) => one.name === propertyName.text)
        : lookUp(source, propertyName.text);
      if (found === undefined) throw new Error(`${file} exports the unknown ${propertyName.text}`);
      return { ...found, name: name.text };
    });
  });
}

/** The text of the doc comment above a declaration; empty if it has none. */
export function docCommentOf(node: ts.Node): string {
  const trivia = node.getFullText().slice(0, node.getLeadingTriviaWidth());
  const [, comment = ""] = /\/\*\*((?:(?!\*\/).)*)\*\/\n$/s.exec(trivia) ?? [];
  return comment.replace(/^ *\* ?/gm, "").trim();
}

/** A doc comment as Markdown: its text, then a paragraph for each tag. */
function markdownOf(comment: string): string[] {
  const oneLine = (text: string): string =>
    text.replace(/\{@link\s+([\w.]+)\}/g, "`$1`").replace(/(?<!\n)\n(?!\n)\s*/g, " ");
  return comment.split(/\s+(?=@(?:example|throws|param|returns)\b)/).map((part) => {
    const [, tag, text = part] = /^@(\w+)\s+(.*)$/s.exec(part) ?? [];
    if (tag === "example") return `Example:\n\n${codeBlock(text.replace(/^ {2}/gm, ""))}`;
    if (tag === "param") return oneLine(text.replace(/^\w+/, "`$&`:"));
    return oneLine(tag === undefined ? text : `${tag === "throws" ? "Throws" : "Returns"} ${text}`);
  });
}

function codeBlock(code: string): string {
  return `\`\`\`typescript\n${code}\n\`\`\``;
}

/** A declaration as a user sees it: without bodies, initial values and private members. */
function signatureOf(node: ts.Statement): string {
  const upTo = (of: ts.Node, end: ts.Node | undefined): string =>
    of.getSourceFile().text.slice(of.getStart(), end?.getStart() ?? of.getEnd());
  if (ts.isFunctionDeclaration(node)) return upTo(node, node.body).trimEnd();
  if (!ts.isClassDeclaration(node)) return node.getText();
  const members = node.members
    .filter((member) => !/^(#|name$|\[)/.test(member.name?.getText() ?? ""))
    .map((member) => {
      const comment = member.getFullText().slice(0, member.getLeadingTriviaWidth());
      const text = upTo(member, "body" in member ? (member.body as ts.Node) : undefined);
      return `${comment.replace(/^\n+/, "\n")}${text.replace(/[;\s]+$/, "")};`;
    });
  const [head] = node.getText().split(" {");
  return members.length === 0 ? `${head} {}` : `${head} {${members.join("")}\n}`;
}

function entryOf({ name, file, node }: Export, all: readonly Export[]): string[] {
  const heading = `### \`${name}\``;
  if (ts.isExportDeclaration(node)) return [heading, ...markdownOf(docCommentOf(node))];
  const declared = declaredName(node) ?? name;
  const original = all.find((other) => other.file === file && other.name === declared);
  if (name !== declared && original !== undefined)
    return [heading, `Another name for \`${declared}\`.`];
  const signature = signatureOf(node)
    .replace(/^export /, "")
    .replace(declared, name);
  const [text = "", ...tags] = markdownOf(docCommentOf(node));
  return [heading, text, codeBlock(signature), ...tags];
}

export function libraryPage(): string {
  const all = exportsOf("src/index.ts");
  const sectionOf = ({ file }: Export) => sections.findLast(([, files]) => files.test(file));
  // The entry points come first, then other functions and classes, then types.
  const rankOf = ({ file, node }: Export): number => {
    if (ts.isFunctionDeclaration(node)) return file === "src/index.ts" ? 0 : 1;
    return ts.isClassDeclaration(node) ? 1 : ts.isExportDeclaration(node) ? 3 : 2;
  };
  const parts = sections.map((section) => {
    const own = all.filter((one) => sectionOf(one) === section);
    return [section[0], own.toSorted((a, b) => rankOf(a) - rankOf(b))] as const;
  });
  const link = ({ name }: Export) => `[\`${name}\`](#${name.toLowerCase()})`;
  const paragraphs = [
    "<!-- Generated from src/index.ts by `npm run docs`. Change the doc comments instead. -->",
    "# Library reference",
    "Every export of the package `lockd`. To learn the library, start with " +
      "[its guide](../guides/library.md). Durations are milliseconds.",
    [
      "| topic | exports |",
      "|---|---|",
      ...parts.map(([title, own]) => `| ${title} | ${own.map(link).join(", ")} |`),
    ].join("\n"),
    ...parts.flatMap(([title, own]) => [`## ${title}`, ...own.flatMap((one) => entryOf(one, all))]),
  ];
  return `${paragraphs.join("\n\n")}\n`;
}

if (process.argv[1] === import.meta.filename) writeFileSync(libraryPageFile, libraryPage());
