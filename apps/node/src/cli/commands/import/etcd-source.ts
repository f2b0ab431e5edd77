/** The etcd data that `orbit import` and `orbit export` read: a running server, a snapshot file or a data directory. */

import { existsSync, statSync } from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import querystring from 'node:querystring'
import { etcdErrors, type Loaded, type Page, readRemote, readShard, readSnapshotFile } from '@orbitkv/etcd'
import { type DiskFile, realDisk } from '@orbitkv/runtime'
import { open } from 'orbitkv'
import { etcdDirectory } from '../../../config/etcd-keys.ts'
import { clusterPath } from '../../../directory/cluster.ts'
import { folderOptions } from '../../../directory/folder-options.ts'
import { cliErrors } from '../../../errors.ts'
import { counted } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { identityOf } from '../../credentials.ts'

export interface EtcdSource {
  /** The source's name in messages. It never includes credentials. */
  readonly name: string
  readonly pages: AsyncIterable<Page>
}

/**
 * Opens the source that `operand` names. For a server, a snapshot is downloaded to `scratchPath` and read from there.
 */
export function etcdSource(context: Context, operand: string, scratchPath: string): EtcdSource {
  const { name, pages } = operand.includes('://')
    ? remoteSource(context, operand, scratchPath)
    : { name: operand, pages: readPath(context, resolve(context.folder, operand)) }
  async function* untilInterrupted(): AsyncGenerator<Page> {
    for await (const page of pages) {
      await context.clock.turn()
      context.interrupts.signal.throwIfAborted()
      yield page
    }
  }
  return { name, pages: untilInterrupted() }
}

/** Creates a file that only its owner can read, since it will hold password hashes and Kubernetes secrets. */
export async function createPrivateFile(path: string): Promise<DiskFile & { discard(): Promise<void> }> {
  await writeFile(path, '', { mode: 0o600, flag: 'wx' }).catch((error: NodeJS.ErrnoException) => {
    throw cliErrors.file_failed({ file: path, reason: error.code ?? error.message }, error)
  })
  const file = realDisk().open(path, 'write')
  return Object.assign(file, {
    discard(): Promise<void> {
      file.close()
      return rm(path, { force: true })
    },
  })
}

/** Summary lines about what was copied besides the keys. */
export function contentNotes({ leases, revision, accounts }: Loaded): string[] {
  const first = `${counted(leases, 'lease')}, revision ${revision}`
  if (accounts === undefined) return [first, 'the source does not include users and roles: authentication is off']
  const { isEnabled, users, roles } = accounts
  const state = `authentication is ${isEnabled ? 'on' : 'off'}`
  return [first, `${counted(users.length, 'user')}, ${counted(roles.length, 'role')}; ${state}`]
}

function remoteSource({ args, env, interrupts }: Context, operand: string, scratchPath: string): EtcdSource {
  const url = URL.parse(operand)
  if (!url?.hostname || !/^etcds?:$/.test(url.protocol) || url.pathname.length > 1 || url.search)
    throw etcdErrors.bad_source()
  const address = `${url.hostname}:${url.port || 2379}`
  const password = args.text('source-password') ?? querystring.unescape(url.password)
  const remote = {
    url: `${url.protocol === 'etcds:' ? 'https' : 'http'}://${address}`,
    tls: { secureContext: identityOf(env).identity },
    ...(url.username || password ? { login: { name: querystring.unescape(url.username) || 'root', password } } : {}),
  }
  async function* read(): AsyncGenerator<Page> {
    const scratch = await createPrivateFile(scratchPath)
    try {
      yield* readRemote(remote, interrupts.signal, scratch)
    } finally {
      await scratch.discard()
    }
  }
  return { name: `${url.protocol}//${address}`, pages: read() }
}

async function* readPath(context: Context, path: string): AsyncGenerator<Page> {
  const refuse = (problem: string): Error => etcdErrors.bad_snapshot({ problem })
  if (!existsSync(path)) throw refuse(`no such file: ${path}`)
  if (!statSync(path).isDirectory()) {
    const file = realDisk().open(path, 'read')
    try {
      return yield* readSnapshotFile(file, { skipHashCheck: context.args.on('skip-hash-check') })
    } finally {
      file.close()
    }
  }
  const shardPath = join(path, etcdDirectory)
  if (!existsSync(shardPath) || existsSync(clusterPath(path))) {
    throw refuse(`${path} is not the directory of a single server with etcd data; use \`etcdctl snapshot save\``)
  }
  const options = await folderOptions(context.config, { directory: etcdDirectory })
  const store = await open(shardPath, { ...options, readOnly: true, createIfMissing: false })
  try {
    yield* readShard(store)
  } finally {
    await store.close()
  }
}
