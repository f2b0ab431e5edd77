/**
 * The ACL file, which is read and replaced as a whole. It contains password hashes, so only its owner may read it.
 *
 * Invariant: a file that is missing, empty or unreadable never removes users. A marker in the data directory records that
 * the file has held some, so that a server does not start open when the file's volume is not mounted.
 */

import { closeSync, existsSync, fsyncSync, openSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { threadId } from 'node:worker_threads'
import { Mutex } from '@orbitkv/base'
import type { UsersFile } from '@orbitkv/redis'
import { commitFile, realDisk } from '@orbitkv/runtime'
import { readOperatorFile, whyUnreadable } from '../config/operator-file.ts'
import { cliErrors } from '../errors.ts'

/** One character per byte, because names and patterns need not be UTF-8. */
const encoding = 'latin1'
const ownerOnly = 0o600
const defaultLine = /^[ \t]*user[ \t]+default(?!\S)/im
const openDefaultLine = /^[ \t]*user[ \t]+default(?=[ \t])(?=.*[ \t]on(?!\S)).*[ \t]nopass(?!\S)/im

export interface UsersFileOptions {
  /** The data directory. A server that stores nothing has none, and so cannot know whether it had users. */
  readonly directory: string | undefined
  /** Whether the marker may be written. A check of the configuration writes nothing. */
  readonly marks: boolean
}

export function usersFile(path: string, { directory, marks }: UsersFileOptions): UsersFile {
  const marker = directory === undefined ? undefined : join(directory, 'has-users')
  const mark = (): void => {
    if (!marks || marker === undefined || existsSync(marker)) return
    writeFileSync(marker, '')
    syncDirectory(dirname(marker))
  }
  const saves = new Mutex()
  let newestText = ''
  const openMarker = openMarkerOf(path)
  const opensUnasked = (text: string): boolean => listsOpenDefault(text) && !listsOpenDefault(peekAt(path) ?? '')
  return {
    path,
    read({ isStart = false } = {}) {
      const text = readIfPresent(path)
      // Any line but a comment names a user, or is an error that the caller reports.
      if (text !== undefined && /^[ \t]*[^#\s]/m.test(text)) {
        mark()
        return text
      }
      const problem = text === undefined ? 'does not exist' : 'lists no user'
      if (!isStart) throw cliErrors.users_file({ path, reason: `it ${problem}` })
      if (marker !== undefined && existsSync(marker)) throw cliErrors.users_file_lost({ path, problem, marker })
      return ''
    },
    writeAsync(text) {
      newestText = text
      return saves.run(async () => {
        // A `write` may have overtaken this one, and its text must be the one that stays.
        do {
          text = newestText
          if (opensUnasked(text)) await replaceOffLoop(openMarker, '')
          await replaceOffLoop(path, text)
          if (!listsOpenDefault(newestText)) await rm(openMarker, { force: true })
        } while (text !== newestText)
        if (marks && marker !== undefined && !existsSync(marker)) await replaceOffLoop(marker, '')
      })
    },
    write(text) {
      newestText = text
      if (opensUnasked(text)) closeSync(openSync(openMarker, 'a', ownerOnly))
      const temporary = `${path}.tmp`
      // Remove any leftover temporary file, which may have looser permissions or be a symbolic link.
      rmSync(temporary, { force: true })
      const descriptor = openSync(temporary, 'wx', ownerOnly)
      try {
        writeFileSync(descriptor, newestText, { encoding })
        fsyncSync(descriptor)
      } finally {
        closeSync(descriptor)
      }
      renameSync(temporary, path)
      if (!listsOpenDefault(text)) rmSync(openMarker, { force: true })
      syncDirectory(dirname(path))
      mark()
    },
  }
}

export function listsDefault(text: string): boolean {
  return defaultLine.test(text)
}

export function listsOpenDefault(text: string): boolean {
  return openDefaultLine.test(text)
}

/**
 * The empty file that ACL SAVE leaves when it lists an open default user that no person had listed. A comment in the ACL file
 * cannot say that, because Redis 7 and Valkey 9 refuse comments.
 */
export function openMarkerOf(path: string): string {
  return `${path}.open`
}

/** The file's contents, unless it is unusable or a pipe, which can be read only once. */
export function peek(file: UsersFile): string | undefined {
  try {
    return statSync(file.path).isFile() ? file.read() : undefined
  } catch {
    return undefined
  }
}

/** Like `peek`, but it never writes the marker. */
export function peekAt(path: string): string | undefined {
  return peek(usersFile(path, { directory: undefined, marks: false }))
}

export async function replaceOffLoop(path: string, text: string): Promise<void> {
  const temporary = `${path}.${threadId}.tmp`
  await rm(temporary, { force: true })
  await writeFile(temporary, text, { encoding, flag: 'wx', mode: ownerOnly, flush: true })
  await commitFile(realDisk(), path, temporary)
}

function readIfPresent(path: string): string | undefined {
  try {
    return readOperatorFile(path).toString(encoding)
  } catch (error) {
    const reason = whyUnreadable(error)
    if (reason === 'ENOENT') return undefined
    throw cliErrors.users_file({ path, reason }, error)
  }
}

/** Makes the rename durable, so that a power cut cannot bring back a deleted user. Windows cannot sync a directory. */
function syncDirectory(path: string): void {
  if (process.platform === 'win32') return
  const directory = openSync(path, 'r')
  try {
    fsyncSync(directory)
  } finally {
    closeSync(directory)
  }
}

export function unlistedDefaultText(path: string): string {
  const remedy = 'add the line "user default off", or list it with nopass if that is intended'
  return `the ACL file ${path} does not list the default user, so clients need no login; ${remedy}`
}
