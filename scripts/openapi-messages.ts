/** The schemas of messages as plain JSON, which the server builds beside the operation table. */
type Json = Record<string, unknown>;

/** An object's schema with further properties. */
export function withProperties(schema: Json, more: Json): Json {
  return { ...schema, properties: { ...(schema.properties as Json), ...more } };
}

const base64 = { type: "string", contentEncoding: "base64" };

/** Said in words: from a `oneOf`, generators make code that does not work. */
const onePayload = { description: "Has either `payload` or `payload_base64`." };

export const format = {
  type: "string",
  enum: ["multipart", "json"],
  default: "multipart",
  description: "The format of the response. `Accept` does not select it.",
};

/** The JSON body of an enqueue, from the schema of its `meta` part. */
export function sentMessage(meta: Json): Json {
  const payloads = {
    payload: { description: "A string is stored as text, any other value as JSON." },
    payload_base64: { ...base64, description: "Bytes, with padding and without line breaks." },
  };
  return { ...withProperties(meta, payloads), ...onePayload };
}

/** A delivery or dead letter with its payload. */
export function receivedMessage(fields: Json): Json {
  const payloads = {
    payload: { description: "Text as a string, or the value itself if the content type is JSON." },
    payload_base64: { ...base64, description: "If the payload is not UTF-8, or above 1 MiB." },
  };
  return { ...withProperties(fields, payloads), ...onePayload };
}

export const receiptDescription =
  "The body of the ack, nack or extend. After an extend, replace `meta_etag` with the new one.";
