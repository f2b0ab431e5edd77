/** The files that a configuration names, each with the reader that a start and a reload use. */

import { accessSync, closeSync, constants, existsSync, openSync } from 'node:fs'
import { dirname } from 'node:path'
import { hasCode } from '@orbitkv/base'
import { createAccessRegistry } from '@orbitkv/redis'
import { createTlsNetwork } from '@orbitkv/runtime'
import type { ConfigPath } from '../../config/keys.ts'
import type { Configuration } from '../../config/load.ts'
import { readOperatorFile } from '../../config/operator-file.ts'
import { parseBundle, readPem, readPrivateKey } from '../../config/pem.ts'
import { accessOf } from '../access.ts'

/** Throws if the file is unusable. */
type Check = (path: string, config: Configuration) => unknown

export interface FileCheck {
  readonly key: ConfigPath
  readonly check: Check
  /** `orbit config check` uses this instead. It may run the user's code, or find a fault that does not fail a start. */
  readonly thorough?: Check
  /** Whether a running server reports this fault with a warning, and stays healthy. */
  readonly isWarning?: (error: unknown) => boolean
}

/** Each prefix has keys for a certificate, its private key and a CA bundle. */
export const tlsPrefixes = ['redis.tls', 'etcd.tls', 'cluster.tls', 'cluster.coordinator'] as const

export const fileChecks: readonly FileCheck[] = [
  ...tlsPrefixes.flatMap((prefix): FileCheck[] => [
    { key: `${prefix}_ca_cert_file`, check: readPem, thorough: checkBundle },
    { key: `${prefix}_key_file`, check: readPrivateKey, isWarning: (error) => !hasCode(error, 'cli.tls_file') },
    {
      key: `${prefix}_cert_file`,
      check: (path, config) => checkCertificate(path, config.get(`${prefix}_key_file`)),
      isWarning: (error) => !hasCode(error, 'cli.tls_file'),
    },
  ]),
  {
    key: 'redis.acl_file',
    check: (_, config) =>
      config.faults.some(({ key }) => /^(redis|access)\./.test(key)) || createAccessRegistry(accessOf(config)),
  },
  { key: 'access.audit_file', check: checkAppendable, isWarning: () => true },
  { key: 'backup.key_file', check: (path, config) => config.get('backup.target') === '' || checkBackupKey(path) },
  { key: 'orders.file', check: checkOrders },
  {
    key: 'actors.module',
    check: (path) => accessSync(path, constants.R_OK),
    thorough: async (path) => (await import('../actors/module.ts')).checkActorModule(path),
  },
]

/** The path that a key names, or '' if the key has no effect. */
export function pathInUse(config: Configuration, key: ConfigPath): string {
  return config.notes.some((note) => note.key === key) ? '' : config.text(key)
}

function checkBundle(path: string): void {
  const { fault, isCut } = parseBundle(readPem(path))
  if (fault !== undefined && !isCut) throw new Error(fault)
}

function checkCertificate(path: string, keyFile: string): void {
  const certificate = readPem(path)
  let key: string
  try {
    key = readPrivateKey(keyFile)
  } catch {
    // The key has a check of its own.
    return
  }
  createTlsNetwork({ certificate, key, clients: 'none' })
}

/** Checks write access without creating the file. */
function checkAppendable(path: string): void {
  if (existsSync(path)) closeSync(openSync(path, constants.O_WRONLY | constants.O_APPEND | constants.O_NONBLOCK))
  else accessSync(dirname(path), constants.W_OK)
}

async function checkBackupKey(path: string): Promise<void> {
  const { parseKey } = await import('@orbitkv/backup')
  parseKey(readOperatorFile(path).toString())
}

async function checkOrders(path: string): Promise<void> {
  const problems = (await import('../../config/orders-file.ts')).checkOrdersFile(path)
  if (problems.length > 0) throw new Error(problems.join('; '))
}
