/**
 * Renews certificates when their files change. The files are polled, because not every file system sends
 * change notifications.
 *
 * Invariant: files that are unreadable, invalid or expired leave the previous certificates in use. So does a CA bundle
 * that is empty or cut.
 */

import { X509Certificate } from 'node:crypto'
import { statSync } from 'node:fs'
import { messageOf, second } from '@orbitkv/base'
import { createTlsNetwork, type Timer, type TlsOptions } from '@orbitkv/runtime'
import { whyUnreadable } from '../config/operator-file.ts'
import { type Bundle, firstExpiry, parseBundle } from '../config/pem.ts'
import { cliErrors } from '../errors.ts'
import type { WorkerContext } from './component.ts'
import { onReload } from './reload.ts'

const pollMs = 2 * second

export interface CertificateSource {
  /** What the log calls these certificates. */
  readonly name: string
  /** Whether a node cannot join its cluster once they have expired. */
  readonly isNeededToJoin?: boolean
  /** The files to watch. An empty path is ignored. */
  paths(): readonly string[]
  read(): TlsOptions
  use(options: TlsOptions): void
}

/** When the first certificate of each chain and its CA bundle expires, by name. Get it with `worker.shared(certificatesInUse)`. */
export function certificatesInUse(): Map<string, number> {
  return new Map()
}

/** What a restart would find wrong with a worker's certificates, by name. Get it with `worker.shared(certificateProblems)`. */
export function certificateProblems(): Map<string, { readonly text: string; readonly paths: readonly string[] }> {
  return new Map()
}

/** What is wrong with a worker's CA bundles, by name, although a start would accept them. Get it with `worker.shared`. */
export function bundleFaults(): Map<string, string> {
  return new Map()
}

/** A start would accept this CA bundle, so it causes a warning, and the node stays healthy. */
class RefusedBundle extends Error {}

export class CertificateRenewal {
  readonly #worker: WorkerContext
  readonly #source: CertificateSource
  #current: TlsOptions
  /** The state of the files from which `#current` was read. */
  #fingerprint: string
  #loggedFailure = ''
  #timer: Timer

  /** `current` is what the listener already uses. */
  constructor(worker: WorkerContext, source: CertificateSource, current: TlsOptions) {
    this.#worker = worker
    this.#source = source
    this.#current = current
    this.#fingerprint = fingerprintOf(source.paths())
    if (this.#hasExpired(current)) worker.logger.log('warn', `the ${source.name} have expired; renew them`)
    this.#timer = worker.clock.after(pollMs, () => this.#poll())
    worker.onStop(() => this.#timer.cancel())
    this.#noteCurrent()
    onReload(worker, () => {
      this.#timer.cancel()
      this.#fingerprint = this.#loggedFailure = ''
      this.#poll()
    })
  }

  /** Throws unless `next` may replace the certificates in use. */
  check(next: TlsOptions): void {
    // This throws if the key does not match its certificate.
    if (this.#current.certificate !== '') createTlsNetwork(next)
    if (this.#hasExpired(next) && !this.#hasExpired(this.#current)) throw cliErrors.tls_expired({ time: validTo(next) })
    const [bundle, bundleInUse] = [bundleOf(next), bundleOf(this.#current)]
    if (bundle?.fault === undefined) return
    const reason = `the CA bundle is unusable: ${bundle.fault}`
    // A fault that the bundle in use has too must not keep the other files from being renewed.
    if (bundle.trustsNobody && !bundleInUse?.trustsNobody)
      throw this.#source.isNeededToJoin ? new Error(reason) : new RefusedBundle(reason)
    if (bundle.isCut && !bundleInUse?.isCut) throw new RefusedBundle(reason)
  }

  use(next: TlsOptions, fingerprint: string = fingerprintOf(this.#source.paths())): void {
    this.#source.use(next)
    this.#current = next
    this.#fingerprint = fingerprint
    this.#loggedFailure = ''
    this.#noteCurrent()
  }

  #noteCurrent(): void {
    const { name } = this.#source
    const bundle = bundleOf(this.#current)
    const faults = this.#worker.shared(bundleFaults)
    if (bundle?.fault === undefined) faults.delete(name)
    else faults.set(name, `the CA bundle of the ${name} may admit too few peers: ${bundle.fault}; correct it`)
    // A successor in the bundle does not renew a certificate of the chain.
    const times = [parseBundle(this.#current.certificate), bundle].flatMap(
      (one) => firstExpiry(one?.certificates ?? [])?.timeMs ?? [],
    )
    if (times.length > 0) this.#worker.shared(certificatesInUse).set(name, Math.min(...times))
  }

  /** A failed reload is tried again at each poll, because a correction need not change the files themselves. */
  #poll(): void {
    const { clock, logger } = this.#worker
    const { name, isNeededToJoin } = this.#source
    const problems = this.#worker.shared(certificateProblems)
    const paths = this.#source.paths()
    if (isNeededToJoin && this.#hasExpired(this.#current))
      problems.set(name, { text: `renew the ${name}, which have expired`, paths })
    else problems.delete(name)
    this.#timer = clock.after(pollMs, () => this.#poll())
    const fingerprint = fingerprintOf(paths)
    if (fingerprint === this.#fingerprint) return
    try {
      const next = this.#source.read()
      this.check(next)
      this.use(next, fingerprint)
      logger.tell('info', `reloaded the ${name}`)
    } catch (error) {
      const text = `restore the ${name}: ${messageOf(error)}`
      if (error instanceof RefusedBundle) this.#worker.shared(bundleFaults).set(name, text)
      else problems.set(name, { text, paths })
      const failure = `${fingerprint} ${messageOf(error)}`
      if (failure === this.#loggedFailure) return
      this.#loggedFailure = failure
      logger.log('warn', `cannot reload the ${name}; the previous ones stay in use`, error)
    }
  }

  #hasExpired(options: TlsOptions): boolean {
    return options.certificate !== '' && Date.parse(validTo(options)) < this.#worker.clock.now()
  }
}

/** Undefined if no peer is verified. */
function bundleOf({ authorities, clients }: TlsOptions): Bundle | undefined {
  return clients === 'none' || authorities === undefined ? undefined : parseBundle(authorities)
}

function validTo({ certificate = '' }: Pick<TlsOptions, 'certificate'>): string {
  return new X509Certificate(certificate).validTo
}

function fingerprintOf(paths: readonly string[]): string {
  const states = paths.filter(Boolean).map((path) => {
    try {
      const { ctimeMs, ino, size } = statSync(path)
      return `${ctimeMs} ${ino} ${size}`
    } catch (error) {
      return whyUnreadable(error)
    }
  })
  return states.join(', ')
}
