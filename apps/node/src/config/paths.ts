/** The settings that name a file or directory. A path in a file is relative to that file, and `~` is the home directory. */

import { existsSync } from 'node:fs'
import { homedir } from 'node:os'
import { dirname, isAbsolute, join, resolve } from 'node:path'

const pathKey = /(_file|_dir|_directory|^actors\.module|^orders\.file|^backup\.target)$/

export function isPath(key: string, value: unknown): value is string {
  return pathKey.test(key) && typeof value === 'string' && value !== '' && !value.includes('://')
}

/**
 * Returns the path that `written` means. `file` is the file that has it, if any does, and `folder` the working directory. Throws
 * if the path leads somewhere only from the working directory, since its author must have meant that place.
 */
export function settlePath(written: string, file: string | undefined, folder: string): string {
  if (/[\b\t\n\f\r]/.test(written))
    throw new Error(
      "the path has a control character; in TOML, write a Windows path in single quotes, as in 'D:\\data'",
    )
  if (/^~([\\/]|$)/.test(written)) {
    const literal = resolve(folder, written)
    return unlessMistaken(join(homedir(), written.slice(1)), literal, '`~` is the home directory')
  }
  if (written.startsWith('~')) throw new Error('`~` can only stand for your own home directory; write the path out')
  const base = file === undefined ? undefined : dirname(resolve(folder, file))
  if (base === undefined || isAbsolute(written) || base === resolve(folder)) return written
  return unlessMistaken(resolve(base, written), resolve(folder, written), 'a path is relative to the file that has it')
}

function unlessMistaken(meant: string, other: string, rule: string): string {
  if (existsSync(meant) || !existsSync(other)) return meant
  throw new Error(`${rule}, so this is ${meant}, which does not exist; write that in full, or ${other}, which exists`)
}
