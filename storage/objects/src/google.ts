/**
 * Uploads in the dialect of Google Cloud Storage. Its S3 interface ignores If-None-Match on an upload, and takes a
 * precondition or a KMS key only in `x-goog-` headers. It refuses a request that also has `x-amz-` headers, so such an
 * upload is renamed as a whole and signed again, with Google's variant of Signature Version 4.
 */

import { createHash, createHmac } from 'node:crypto'

const algorithm = 'GOOG4-HMAC-SHA256'
/** The `x-amz-` headers that Google knows under its own prefix. */
const renamed = /^x-amz-(date|content-sha256|storage-class|meta-.+)$/

export interface SignedRequest {
  readonly method: string
  /** Percent-encoded. */
  readonly path: string
  query?: object
  headers: Record<string, string>
}

export interface HmacKey {
  readonly accessKeyId: string
  readonly secretAccessKey: string
}

/** Rewrites an upload that the AWS SDK has signed, and adds the headers in `more`. */
export function translateForGoogle(request: SignedRequest, more: Record<string, string>, key: HmacKey): void {
  const headers = { ...more }
  for (const [given, value] of Object.entries(request.headers)) {
    const name = given.toLowerCase()
    if (renamed.test(name)) headers[name.replace('x-amz-', 'x-goog-')] = value
    else if (!name.startsWith('x-amz-')) headers[name] = value
  }
  const signed = Object.keys(headers)
    .filter((name) => /^(host|content-md5|content-type|x-goog-.+)$/.test(name))
    .sort()
  const lines = signed.map((name) => `${name}:${headers[name].trim()}\n`).join('')
  const canonical = [request.method, request.path, '', lines, signed.join(';'), headers['x-goog-content-sha256']]
  const time = headers['x-goog-date']
  const scope = [time.slice(0, 8), 'auto', 'storage', 'goog4_request']
  const text = [algorithm, time, scope.join('/'), createHash('sha256').update(canonical.join('\n')).digest('hex')]
  let signature = Buffer.from(`GOOG4${key.secretAccessKey}`)
  for (const part of [...scope, text.join('\n')]) signature = createHmac('sha256', signature).update(part).digest()
  const credential = [key.accessKeyId, ...scope].join('/')
  headers.authorization = `${algorithm} Credential=${credential}, SignedHeaders=${signed.join(';')}, Signature=${signature.toString('hex')}`
  request.query = {}
  request.headers = headers
}

/** Google allows underscores, and up to 222 characters in parts of at most 63 between dots. */
export function isGoogleBucketName(name: string): boolean {
  return /^[a-z0-9][a-z0-9._-]{1,220}[a-z0-9]$/.test(name) && name.split('.').every((part) => part.length <= 63)
}
