/**
 * Hides the secrets that URLs can carry, in any text that is printed or logged. User names are hidden along with
 * passwords, because `redis://SECRET@host` is a common way to write a password and parses as a user name.
 */

/** Matches the password in a URL. A password may contain slashes, so the match extends to the last `@` of the word. */
const password = /\b[a-z][a-z0-9+.-]*:\/\/[^\s:/@]*(:[^\s]*@)/gi
const userInfo = /:\/\/([^\s/?#]+@)/g
const secretParameter =
  /([?&;][\w.-]*(?:pass(?:word|wd)?|pwd|secret|token|signature|sig|credentials?|key|access_?key\w*|auth\w*)=)[^\s&;"']+/gi
/**
 * Matches `user:password@` at the start of a value, even if the scheme is missing or mistyped or the password has
 * spaces.
 */
const leadingUserInfo = /^([a-z][a-z0-9+.-]*:?\/+)?[^:/@]*:(?!\/).*@/is

/** Masks secrets in a message, including user information that is repeated outside its URL. */
export function withoutSecrets(text: string): string {
  if (!text.includes('://')) return text
  return maskAll(maskAll(text, password, ':***@'), userInfo, '***@').replace(secretParameter, '$1***')
}

/** Masks secrets in the whole value of a setting or flag, which need not be a URL. */
export function valueWithoutSecrets(value: string): string {
  return withoutSecrets(value.replace(leadingUserInfo, '$1***@'))
}

/** Masks everything between the scheme and the last `@` of a server URL, however malformed the URL is. */
export function urlWithoutSecrets(url: string): string {
  return withoutSecrets(url.replace(/^([a-z][a-z0-9+.-]*(?::\/+|\/\/))?.*@/is, '$1***@'))
}

/** Replaces every occurrence in `text` of whatever the pattern captures. */
function maskAll(text: string, pattern: RegExp, mask: string): string {
  return Array.from(text.matchAll(pattern)).reduce((rest, [, secret]) => rest.replaceAll(secret, mask), text)
}
