/** Reads the file `$GITHUB_ENV` as GitHub documents it. @throws for a line that it would refuse */
export function readGithubEnv(text: string): Record<string, string> {
  const variables: Record<string, string> = {};
  const lines = text.split("\n");
  for (let line = lines.shift(); line !== undefined; line = lines.shift()) {
    if (line === "") continue;
    const [, name, sign, rest = ""] = /^(\w+)(=|<<)(.*)$/s.exec(line) ?? [];
    const end = sign === "<<" ? lines.indexOf(rest) : 0;
    if (name === undefined || end === -1) throw new Error(`invalid format: ${line}`);
    variables[name] =
      sign === "="
        ? rest
        : lines
            .splice(0, end + 1)
            .slice(0, -1)
            .join("\n");
  }
  return variables;
}
