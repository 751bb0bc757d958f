/** Where an `s3://` or `aws://` URL leads, by its options, the settings and the AWS profile. */

import { failure } from "../../../../api/errors.ts";
import { orUndefined } from "../../../../api/or-undefined.ts";
import { markOf } from "../../../../platform/bytes/text-encoding.ts";
import { readSmallFile } from "../../../../platform/files/small-file.ts";
import type { BlobSettings } from "../../../../ports/blob-settings.ts";
import { refuseGoogle } from "../../../../storage/log-url.ts";
import type { S3Url } from "../../../../storage/store-url.ts";
import { loadSharedConfigFiles } from "./s3-sdk.ts";

export type S3Location = Awaited<ReturnType<typeof s3Location>>;

/** A setting of the AWS CLI, and the variable or the profile that gave it. */
type Setting = { readonly value: string; readonly source: string } | undefined;

/** @throws invalid_store */
export async function s3Location(url: S3Url, settings: BlobSettings) {
  const { env = process.env } = settings;
  const { kind, bucket, prefix } = url;
  const label = `${kind}://${kind === "s3" ? `${url.host}/` : ""}${bucket}/${prefix}`.slice(0, -1);
  const invalid = (why: string): Error => failure("invalid_store", `${label}: ${why}`);
  const { files, setting, isOn, ignored } = await awsSettings(url, env, invalid);
  const refuse = (why: string): Error => invalid(ignored ? `${ignored}; ${why}` : why);
  const named = settings.awsRegion || env.LOCKD_AWS_REGION || env.AWS_REGION;
  const region =
    kind === "aws"
      ? named || env.AWS_DEFAULT_REGION || url.region || setting("region")?.value
      : (url.region ?? /\bs3[.-](?:dualstack\.)?([\w-]+)\.amazonaws\./.exec(url.host ?? "")?.[1]);
  if (kind === "aws" && region === undefined) {
    throw refuse("name the bucket's region with ?region=, AWS_REGION or the AWS profile");
  }
  if (region !== undefined && !/^[\w-]+$/.test(region)) {
    throw refuse(`"${region}" is not a region; write it like eu-north-1`);
  }
  const isFixed = url.host !== undefined || isOn("ignore_configured_endpoint_urls");
  const chosen = isFixed ? undefined : setting("endpoint_url", "AWS_ENDPOINT_URL_S3");
  const endpointText = url.host
    ? `${url.isSecure ? "https" : "http"}://${url.host}`
    : chosen?.value;
  const endpoint = endpointText === undefined ? undefined : URL.parse(endpointText);
  // Only the AWS CLI's settings may have a path. The text is not quoted: it may hold a password.
  const whole = `${endpoint?.origin}${chosen ? endpoint?.pathname : "/"}`;
  if (endpoint === null || (endpoint && !(endpoint.href === whole && /^https?:/.test(whole)))) {
    if (!chosen) throw refuse("the endpoint must be a host, or host:port");
    throw refuse(`${chosen.source} must be a URL like https://host:port, without user or query`);
  }
  if (endpoint) refuseGoogle(endpoint.host, label);
  // Self-hosted services rarely have a host name for each bucket.
  const hasNames = !endpoint || /\.(amazonaws\.com(\.cn)?|aliyuncs\.com)$/.test(endpoint.hostname);
  const style = url.host ? undefined : setting("s3.addressing_style")?.value;
  // A key without a mode means KMS: nobody names a key in order not to use it.
  const ofAws = settings.awsKmsKeyId || env.LOCKD_AWS_KMS_KEY_ID || env.AWS_KMS_KEY_ID;
  const keyId = url.kmsKeyId || (kind === "aws" && ofAws) || settings.s3KmsKeyId;
  const mode = settings.s3Sse ?? (keyId ? "aws:kms" : undefined);
  const kmsKeyId = (mode !== "AES256" && keyId) || undefined;
  if (/[^ -~]/.test(kmsKeyId ?? "")) throw refuse("the KMS key id holds a line break or the like");
  return {
    kind,
    label,
    bucket,
    prefix,
    region,
    env,
    files,
    ignored,
    refuse,
    /** Undefined if the SDK chooses the host. */
    url: endpoint,
    chosenBy: chosen?.source,
    isSecure: endpoint ? endpoint.protocol === "https:" : url.isSecure,
    pathStyle: url.pathStyle ?? (style === "path" || (style !== "virtual" && !hasNames)),
    isFips: !url.host && isOn("use_fips_endpoint"),
    isDualStack: !url.host && (isOn("use_dualstack_endpoint") || isOn("s3.use_dualstack_endpoint")),
    caBundle: kind === "aws" || url.isSecure ? setting("ca_bundle") : undefined,
    encryption: { ServerSideEncryption: mode, SSEKMSKeyId: kmsKeyId },
  };
}

/**
 * Read here and not by the SDK, which knows only `process.env` and does not report a setting's
 * source.
 */
async function awsSettings(
  { kind }: S3Url,
  env: NonNullable<BlobSettings["env"]>,
  refuse: (why: string) => Error,
) {
  const name = env.AWS_PROFILE || env.AWS_DEFAULT_PROFILE;
  const files = {
    ignoreCache: true,
    ...(name && { profile: name }),
    ...(env.AWS_CONFIG_FILE && { configFilepath: env.AWS_CONFIG_FILE }),
    ...(env.AWS_SHARED_CREDENTIALS_FILE && { filepath: env.AWS_SHARED_CREDENTIALS_FILE }),
  };
  const read = kind === "aws" ? await loadSharedConfigFiles(files) : undefined;
  const section = name || "default";
  const profile = { ...read?.configFile[section], ...read?.credentialsFile[section] };
  const setting = (key: string, ...variables: string[]): Setting => {
    const variable = [...variables, `AWS_${key.toUpperCase()}`].find((one) => env[one]?.trim());
    if (variable) return { value: env[variable]?.trim() ?? "", source: variable };
    const services = key === "endpoint_url" && profile.services;
    const ofServices = services ? read?.configFile[`services.${services}`] : {};
    if (!ofServices) throw refuse(`the AWS config file has no section [services ${services}]`);
    const value = ofServices[`s3.${key}`] || profile[key];
    return value ? { value, source: `${key} of the AWS profile ${section}` } : undefined;
  };
  const isOn = (key: string): boolean => /^true$/i.test(setting(key)?.value ?? "");
  const ignored = read && ignoredSetting(files, Object.keys(profile).length > 0, env.HOME);
  return { files, setting, isOn, ignored };
}

/** The SDK silently takes a profile that is missing, or a file in UTF-16, for an empty one. */
function ignoredSetting(
  files: { profile?: string; configFilepath?: string; filepath?: string },
  hasProfile: boolean,
  home = "~",
): string | undefined {
  const { profile, configFilepath = "~/.aws/config", filepath = "~/.aws/credentials" } = files;
  for (const file of [configFilepath, filepath]) {
    const encoding = orUndefined(() => markOf(readSmallFile(file.replace(/^~/, home))));
    if (encoding?.startsWith("utf-16"))
      return `${file} is ignored because it is in UTF-16, not UTF-8`;
  }
  if (hasProfile || profile === undefined || profile === "default") return undefined;
  return `the AWS profile ${profile} is neither in ${configFilepath} nor in ${filepath}`;
}
