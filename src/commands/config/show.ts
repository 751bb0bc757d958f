import { escapeControls } from "../../api/control-characters.ts";
import { BaseCommand } from "../../cli/base-command.ts";
import { clientConfig, type Mode, selectMode } from "../../cli/connection/mode.ts";
import { postgresVariable } from "../../cli/flags.ts";
import { jsonText, writeOut } from "../../cli/output/output.ts";
import { columns } from "../../cli/output/plain-text.ts";
import { defaultListenFor } from "../../cli/serve/listener-options.ts";
import { maskedSettings, readSettings } from "../../cli/serve/settings.ts";
import { namedDatabase } from "../../features/sql/cli/postgres.ts";
import { shownPostgresUrl } from "../../platform/postgres-url.ts";
import { withoutSecrets } from "../../platform/text.ts";
import { firstGiven } from "../../platform/values.ts";

export default class ConfigShow extends BaseCommand {
  static override summary = "Show the settings in effect and where each one comes from";
  static override description =
    "What commands on this machine would use, and every setting of a server started here. " +
    "Precedence, highest first: flags, environment, context, config file. " +
    "Secrets are not shown.";
  static override examples = ["lockd config show", "lockd config show --json"];

  override async run(): Promise<void> {
    const { flags } = await this.parse(ConfigShow);
    const config = await clientConfig(this.input);
    const client = shownMode(selectMode(this.input, config));
    const database = await namedDatabase({
      ...this.input,
      flags: { postgres: firstGiven(process.env[postgresVariable]) } as object,
    });
    const postgres = database && { ...database, url: shownPostgresUrl(database.url) };
    const provided = readSettings({ flags: {}, env: process.env, config });
    const listen = provided.listen.text || defaultListenFor(provided, process.env);
    const server = { ...maskedSettings(provided), listen: { ...provided.listen, text: listen } };
    if (flags.json) {
      const context = config.context?.name;
      await writeOut(
        jsonText({ config_file: config.path ?? null, context, client, postgres, server }),
      );
      return;
    }
    const location = client.kind === "inline" ? client.storeUrl : client.endpoints;
    const { context } = config;
    const rows = [
      ["config file", config.path ?? "none", ""],
      ["context", context?.name ?? "none", context === undefined ? "" : `(${context.source})`],
      ["commands use", `${client.kind} ${location}`, `(${client.source})`],
      ...(postgres ? [["postgres", postgres.url, `(${postgres.source})`]] : []),
      ...Object.entries(server).map(([name, { text, source }]) => [
        name,
        text || "-",
        `(${source})`,
      ]),
    ];
    const shown = rows.map(([name = "", ...rest]) => [
      name,
      escapeControls(rest.join(" ").trimEnd()),
    ]);
    await writeOut(columns(shown));
  }
}

/** Masks credentials in the address. */
function shownMode(mode: Mode): Mode {
  if (mode.kind === "inline") return { ...mode, storeUrl: withoutSecrets(mode.storeUrl) };
  const { home, ...shown } = mode;
  const source = home ? `${mode.source}; it is asked for island ${mode.island}` : mode.source;
  return { ...shown, source, endpoints: withoutSecrets(mode.endpoints) };
}
