/** Reads and parses the certificates and keys that a configuration names. */

import type { X509Certificate } from 'node:crypto'
import { networkErrors } from '@orbitkv/runtime'
import { cliErrors } from '../errors.ts'
import { readOperatorFile, whyUnreadable } from './operator-file.ts'

/** Reads a PEM file. Throws `cli.tls_file` if it is unreadable. */
export function readPem(path: string): string {
  try {
    return readOperatorFile(path).toString()
  } catch (error) {
    throw unreadablePem(path, error)
  }
}

/** Reads a private key. Throws `cli.tls_file` if it is unreadable, and `network.tls_unusable` if it has a passphrase. */
export function readPrivateKey(path: string): string {
  const pem = readPem(path)
  const reason = passphraseFault(path, pem)
  if (reason !== undefined) throw networkErrors.tls_unusable({ reason })
  return pem
}

/** OpenSSL's own error for such a key is about an interrupted prompt. */
export function passphraseFault(path: string, pem: string): string | undefined {
  if (!/^(-----BEGIN ENCRYPTED PRIVATE KEY-----|Proc-Type: 4,ENCRYPTED)/m.test(pem)) return undefined
  return `the key has a passphrase; remove it with \`openssl pkey -in ${path} -out NEW_FILE\``
}

/** Reads a certificate, its key and a CA bundle. An empty path gives an empty text. */
export function readTlsFiles([certificate, key, authorities]: readonly string[]): [string, string, string] {
  return [certificate && readPem(certificate), key && readPrivateKey(key), authorities && readPem(authorities)]
}

export function unreadablePem(path: string, error: unknown): Error {
  return cliErrors.tls_file({ path, reason: whyUnreadable(error) }, error)
}

export interface Bundle {
  /** The certificates that are valid. */
  readonly certificates: readonly X509Certificate[]
  /** Why the text is unusable as a whole. Node ignores what it cannot parse, and would then refuse peers. */
  readonly fault: string | undefined
  /** Whether the only fault is a last certificate that has no end. */
  readonly isCut: boolean
  /** Node reads a bundle up to its first fault, and this one has no certificate before that. */
  readonly trustsNobody: boolean
}

/** Parses a chain or a CA bundle. */
export function parseBundle(pem: string): Bundle {
  const { X509Certificate } = process.getBuiltinModule('node:crypto')
  const blocks = pem.match(/-----BEGIN [A-Z0-9 ]*CERTIFICATE-----[^-]*-----END [^-]*-----/g) ?? []
  const certificates: X509Certificate[] = []
  let fault = blocks.length === 0 ? 'the file has no PEM certificate' : undefined
  let trustsNobody = blocks.length === 0
  for (const [index, block] of blocks.entries()) {
    try {
      certificates.push(new X509Certificate(block))
    } catch {
      fault ??= `certificate ${index + 1} of the file is not valid`
      trustsNobody ||= index === 0
    }
  }
  const isCut = fault === undefined && pem.split(/^-----BEGIN/m).length > pem.split(/^-----END [^-]*-----/m).length
  return { certificates, fault: isCut ? 'the last certificate of the file is incomplete' : fault, isCut, trustsNobody }
}

export interface Expiry {
  readonly subject: string
  readonly timeMs: number
}

/** The certificate that expires first. One that has been reissued does not count while its successor is there too. */
export function firstExpiry(certificates: readonly X509Certificate[]): Expiry | undefined {
  const latest = new Map<string, Expiry>()
  for (const certificate of certificates) {
    const { subject = '', validTo } = certificate
    const identity = `${subject} ${keyOf(certificate)}`
    const timeMs = Math.max(Date.parse(validTo), latest.get(identity)?.timeMs ?? 0)
    latest.set(identity, { subject: subject.replaceAll('\n', ', '), timeMs })
  }
  return [...latest.values()].sort((a, b) => a.timeMs - b.timeMs)[0]
}

function keyOf(certificate: X509Certificate): string {
  try {
    return certificate.publicKey.export({ type: 'spki', format: 'pem' }).toString()
  } catch {
    // A bundle may have an authority whose algorithm this Node lacks.
    return certificate.fingerprint256
  }
}
