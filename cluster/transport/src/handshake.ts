/**
 * Version negotiation and mutual authentication on a new link. Spec: docs/formats/peer-v1.md
 *
 * Both sides prove the cluster secret over both nonces. The dialer proves first, so a stranger who connects learns
 * nothing that depends on the secret.
 */

import { createHmac, timingSafeEqual } from 'node:crypto'
import type { RandomUint32 } from '@orbitkv/runtime'
import { peerErrors } from './errors.ts'
import type { Link } from './link.ts'

/** The protocol versions that this release speaks, newest first. */
const versions: readonly number[] = [4]
const secretsDiffer = 'the cluster secrets differ'

export interface Credentials {
  readonly secret: string
  /** While the secret is being rotated: a listener accepts this one too, and a dialer falls back to it. */
  readonly previousSecret?: string | undefined
  readonly randomUint32: RandomUint32
}

/** A listener. A dialer leaves out what it does not know. */
export interface PeerName {
  readonly cluster?: string | undefined
  readonly node?: string | undefined
}

export interface Target extends PeerName {
  /** Asks for a raw byte stream to this handler instead of calls. */
  readonly stream?: string | undefined
  /** The dialer's node, if it is one. */
  readonly from?: string | undefined
}

interface Hello extends Target {
  readonly version: number
  readonly nonce: string
}

type Fields = Readonly<Record<string, unknown>>

/** 128 random bits in hexadecimal. */
export function randomId(randomUint32: RandomUint32): string {
  return Array.from({ length: 4 }, () => randomUint32().toString(16).padStart(8, '0')).join('')
}

/** Calls `done` once authenticated. Otherwise the link closes with the reason. */
export function dial(link: Link, target: Target, { secret, randomUint32 }: Credentials, done: () => void): void {
  expect(link, ({ versions: offered, nonce: challenge }) => {
    const version = versions.find((known) => Array.isArray(offered) && offered.includes(known))
    if (version === undefined)
      refuse(link, `no common protocol version between [${versions}] and [${offered}]; upgrade the older side`)
    const hello: Hello = { version, nonce: randomId(randomUint32), ...target }
    link.send({ ...hello, proof: sign(secret, 'dialer', challenge, hello) })
    expect(link, ({ proof }) => {
      if (!isProof(proof, sign(secret, 'listener', challenge, hello))) refuse(link, secretsDiffer)
      link.isAuthenticated = true
      // A busy notice may follow the proof at once.
      link.onMessage = () => {}
      done()
    })
  })
}

/** The listener's half of `dial`. */
export function accept(
  link: Link,
  self: PeerName,
  { secret: current, previousSecret, randomUint32 }: Credentials,
  done: (target: Target) => void,
): void {
  const challenge = randomId(randomUint32)
  link.send({ versions, nonce: challenge })
  expect(link, (fields) => {
    const hello = fields as Fields & Hello
    const secret = [current, previousSecret ?? current].find((one) =>
      isProof(hello.proof, sign(one, 'dialer', challenge, hello)),
    )
    if (secret === undefined) refuse(link, secretsDiffer)
    if (!versions.includes(hello.version)) refuse(link, `unsupported protocol version ${hello.version}`)
    for (const part of ['cluster', 'node'] as const) {
      if ((hello[part] ?? self[part]) !== self[part])
        refuse(link, `expected ${part} ${hello[part]}, found ${self[part]}`)
    }
    link.send({ proof: sign(secret, 'listener', challenge, hello) })
    link.isAuthenticated = true
    done(hello)
  })
}

function expect(link: Link, handle: (fields: Fields) => void): void {
  link.onMessage = (message) => {
    const fields = Object(message) as Fields
    if (typeof fields.refused === 'string') throw peerErrors.refused({ reason: fields.refused })
    handle(fields)
  }
}

function sign(
  secret: string,
  role: string,
  challenge: unknown,
  { version, nonce, cluster, node, stream }: Hello,
): Buffer {
  return createHmac('sha256', secret)
    .update(JSON.stringify([role, challenge, nonce, version, cluster, node, stream]))
    .digest()
}

function isProof(proof: unknown, expected: Buffer): boolean {
  return Buffer.isBuffer(proof) && proof.length === expected.length && timingSafeEqual(proof, expected)
}

function refuse(link: Link, reason: string): never {
  link.send({ refused: reason })
  throw peerErrors.refused({ reason })
}
