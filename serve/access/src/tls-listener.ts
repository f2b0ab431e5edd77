/** The TLS configuration that a node shares among its protocol servers. */

import type { Network } from '@orbitkv/runtime'

export interface TlsListener {
  /** The TLS network to listen on, as returned by `createTlsNetwork`. */
  readonly network: Network
  /** The TLS port. 0 picks a free port. */
  readonly port: number
  /** Whether the server listens only for TLS, leaving its plaintext port closed. */
  readonly isOnly: boolean
  /** The settings under their Redis names, such as `tls-cert-file`. */
  readonly settings: () => Readonly<Record<string, string>>
  /**
   * Reloads the certificate and key files with the given settings overridden, and returns a function that puts them
   * into use. Throws if they are unusable.
   */
  readonly prepare: (settings: Readonly<Record<string, string>>) => () => void
}
