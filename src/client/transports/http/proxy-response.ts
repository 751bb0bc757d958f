/** Recognises and describes responses that a proxy has made, or has altered. */
import { headerText, type ResponseHeaders } from "../attempt.ts";

interface Head {
  readonly status: number;
  readonly headers: ResponseHeaders;
}

const cannotLogIn = "it wants a login, which lockd's clients do not have";
const cannotReach = "it cannot reach lockd, or lost the connection";

/** What a status means when it comes from a proxy. */
const meanings: Readonly<Record<number, string>> = {
  200: "if that is a login page, exempt lockd's paths from the login",
  401: cannotLogIn,
  403: "its rules forbid the request",
  404: "check the path in the server's address",
  407: cannotLogIn,
  413: "raise its limit on request bodies (nginx: client_max_body_size)",
  502: cannotReach,
  503: "it cannot reach lockd, or limits requests",
  504: "it stopped waiting for lockd (nginx: proxy_read_timeout)",
};

/** One line about a response that is not lockd's: who sent it, and what to do about it. */
export function describeProxyResponse({ status, headers }: Head, body: string): string {
  const name = headerText(headers, "server");
  const who = name === undefined ? "a proxy or web server" : `a proxy (${shortened(name)})`;
  const title = /<(?:title|h1)[^>]*>([^<]+)/i.exec(body)?.[1] ?? body.replaceAll(/<[^<>]*>/g, " ");
  const said = shortened(title).replace(`${status} `, "");
  const what = status === 200 ? "a web page" : status;
  const location = status >= 300 && status < 400 ? headerText(headers, "location") : undefined;
  const advice = location
    ? `it redirects to ${shortened(location.split("?", 1)[0] ?? "")}, and clients do not follow`
    : meanings[status];
  const answered = `${who} answered in lockd's place with ${what}${said && ` "${said}"`}`;
  return advice === undefined ? answered : `${answered}; ${advice}`;
}

function shortened(text: string): string {
  return text.replaceAll(/\s+/g, " ").trim().slice(0, 120);
}

/** Why a successful response must not be read; undefined if it may. */
export function reasonNotToRead(head: Head, body: unknown): string | undefined {
  const { headers } = head;
  const coding = headerText(headers, "content-encoding")?.trim().toLowerCase();
  if (coding && coding !== "identity") {
    return `a proxy has compressed the answer with ${shortened(coding)}, which was not asked for`;
  }
  // An attachment may be a web page too, but lockd's responses all have a correlation id.
  if (headers["x-correlation-id"] !== undefined) return undefined;
  if (!/^text\/html/i.test(headerText(headers, "content-type") ?? "")) return undefined;
  return describeProxyResponse(head, body instanceof Buffer ? body.toString("utf8", 0, 4_096) : "");
}
