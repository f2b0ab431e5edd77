/**
 * File names on Windows, with the behaviour that `Disk` promises. Used by real-folders.ts. Spec: docs/formats/windows-files-v1.md
 *
 * Windows can rename a file that is open or mapped, but cannot reliably delete or replace it, and only privileged users may
 * create symbolic links. So a file is renamed out of the way first, and a link is a small file that names its target.
 *
 * Invariant: at every moment of a replacement, and after a crash during one, `locate` finds the old file or the new one.
 */

import fs from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { isErrno } from './disk-failure.ts'

/** The suffix of a file that is being replaced. It stands for the original name while no file has that name. */
const replacedSuffix = '.orbit-replaced'
/** The suffix of a file that was removed, but that Windows has not let go of yet. */
const removedSuffix = '.orbit-removed'
const linkHeader = 'orbitkv link 1\n'
const linkBytesMax = 4096
/** Virus scanners and indexers hold a new file for a moment, and forbid renaming it meanwhile. */
const retryDelaysMs = [1, 5, 20, 50, 100, 200, 400]

/** Removed files that could not be deleted yet. */
const lingering = new Set<string>()

export function list(directory: string): string[] {
  const names = new Set<string>()
  for (const name of fs.readdirSync(directory)) {
    if (name.endsWith(removedSuffix)) lingering.add(join(directory, name))
    else names.add(name.endsWith(replacedSuffix) ? name.slice(0, -replacedSuffix.length) : name)
  }
  deleteLingering()
  return [...names]
}

export function remove(path: string): void {
  const current = entryOf(path)
  // The older file goes first, or it would take the place of the current one.
  if (current === path && isPresent(path + replacedSuffix)) discard(path + replacedSuffix)
  if (fs.lstatSync(current).isDirectory()) fs.unlinkSync(current)
  else discard(current)
}

export function rename(from: string, to: string): void {
  const source = entryOf(from)
  const replaced = to + replacedSuffix
  if (source === from && isPresent(from + replacedSuffix)) discard(from + replacedSuffix)
  try {
    fs.renameSync(source, to)
  } catch (error) {
    if (!isInUse(error)) throw error
    if (fs.lstatSync(to, { throwIfNoEntry: false })?.isDirectory() === false) {
      if (isPresent(replaced)) discard(replaced)
      renamePatiently(to, replaced)
    }
    renamePatiently(source, to)
  }
  if (isPresent(replaced)) discard(replaced)
}

export function link(target: string, path: string): void {
  fs.writeFileSync(path, `${linkHeader}${target}\n`, { flag: 'wx', flush: true })
}

/** A link file counts only under the name of its target, so that no stored bytes can be mistaken for one. */
export function readLink(path: string): string | undefined {
  const entry = entryOf(path)
  const status = fs.lstatSync(entry, { throwIfNoEntry: false })
  if (status?.isSymbolicLink()) return fs.readlinkSync(entry)
  if (!status?.isFile() || status.size <= linkHeader.length || status.size > linkBytesMax) return undefined
  const text = fs.readFileSync(entry, 'utf8')
  if (!text.startsWith(linkHeader) || !text.endsWith('\n')) return undefined
  const target = text.slice(linkHeader.length, -1)
  return basename(target) === basename(path) ? target : undefined
}

/** Where the contents of `path` are. */
export function locate(path: string): string {
  return readLink(path) ?? entryOf(path)
}

export function leadsThroughFile(path: string): boolean {
  const parent = dirname(path)
  const status = fs.statSync(parent, { throwIfNoEntry: false })
  return status === undefined ? parent !== path && leadsThroughFile(parent) : !status.isDirectory()
}

function entryOf(path: string): string {
  return !isPresent(path) && isPresent(path + replacedSuffix) ? path + replacedSuffix : path
}

function isPresent(path: string): boolean {
  return fs.lstatSync(path, { throwIfNoEntry: false }) !== undefined
}

/** Frees the name at once, and the space as soon as Windows allows. */
function discard(path: string): void {
  const removed = join(dirname(path), `${crypto.randomUUID()}${removedSuffix}`)
  renamePatiently(path, removed)
  lingering.add(removed)
  deleteLingering()
}

function deleteLingering(): void {
  for (const path of lingering) {
    try {
      fs.unlinkSync(path)
    } catch (error) {
      if (!isErrno(error, 'ENOENT')) continue
    }
    lingering.delete(path)
  }
}

function renamePatiently(from: string, to: string): void {
  for (const delayMs of retryDelaysMs) {
    try {
      fs.renameSync(from, to)
      return
    } catch (error) {
      if (!isInUse(error)) throw error
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, delayMs)
    }
  }
  fs.renameSync(from, to)
}

function isInUse(error: unknown): boolean {
  return ['EPERM', 'EACCES', 'EBUSY'].some((code) => isErrno(error, code))
}
