/**
 * The file `orbit-settings.json`, in which a program or server records the settings that decide what its store keeps, so
 * that commands can apply the same ones. Spec: docs/formats/settings-v1.md
 *
 * Invariants: the file holds no secret, and no store needs it to open. It is written only when its contents change.
 */

import { isDeepStrictEqual } from 'node:util'
import { OrbitError } from '@orbitkv/base'
import { decodeText, encodeText } from '@orbitkv/bytes'
import { type Disk, readOrZeros, replaceFile, withFile } from '@orbitkv/runtime'

/** A program may keep files of its own in its store's directory, so the name must not be a common one. */
const settingsFileName = 'orbit-settings.json'

/** The options of `open` that belong to the store. All others belong to the process. */
export const recordedOptions = [
  'historyMs',
  'historyVersionsMax',
  'historyRevisionsMax',
  'historyBytesMax',
  'historyYields',
  'compression',
  'lsmCompression',
  'rocksdbCompression',
  'storedBytesMax',
  'valueBytesMax',
] as const
export type RecordedOption = (typeof recordedOptions)[number]

const unrecorded = Symbol.for('orbitkv.unrecorded')

/** Commands and servers spread this into the options of `open`, which then leaves the record as it is. */
export const withoutRecording: object = { [unrecorded]: true }

export function isRecording(options: object): boolean {
  return !(unrecorded in options)
}

export interface SettingsRecord {
  /** The options that the store's last writer has set. A reader must validate the values. */
  readonly options: Readonly<Partial<Record<RecordedOption, unknown>>>
  /** The URLs at which commands inside a container reach its server. */
  readonly redisUrl?: string | undefined
  readonly httpUrl?: string | undefined
  /** A target that has held backups of the store, without credentials. */
  readonly backupTarget?: string | undefined
  /** The users that a server has deleted although its ACL file lists them. */
  readonly deletedUsers?: readonly string[] | undefined
}

const formatVersion = 1
const fileBytesMax = 64 * 1024

/** Undefined if the record is missing, unreadable, damaged or of another format. */
export function readSettingsRecord(disk: Disk, directory: string): SettingsRecord | undefined {
  const path = `${directory}/${settingsFileName}`
  try {
    if (!disk.exists(path)) return undefined
    const text = withFile(disk, path, (file) => {
      const bytes = new Uint8Array(Math.min(file.size(), fileBytesMax))
      readOrZeros(file, bytes, 0, bytes.length, 0)
      return decodeText(bytes)
    })
    const { format, options, redisUrl, httpUrl, backupTarget, deletedUsers } = JSON.parse(text) ?? {}
    if (format !== formatVersion || typeof options !== 'object' || options === null) return undefined
    const texts = Object.entries({ redisUrl, httpUrl, backupTarget }).filter(([, value]) => typeof value === 'string')
    const users = Array.isArray(deletedUsers) && { deletedUsers: deletedUsers.map(String) }
    return { options, ...Object.fromEntries(texts), ...users }
  } catch (error) {
    if (error instanceof OrbitError || error instanceof SyntaxError) return undefined
    throw error
  }
}

/**
 * Changes some fields of the record. A store that has nothing to record gets no file. The caller holds the directory's lock.
 * If the disk refuses the write, the outdated record is removed, and this resolves to the error.
 */
export async function updateSettingsRecord(
  disk: Disk,
  directory: string,
  fields: Partial<SettingsRecord>,
): Promise<OrbitError | undefined> {
  const path = `${directory}/${settingsFileName}`
  const before = readSettingsRecord(disk, directory) ?? { options: {} }
  const after = JSON.parse(JSON.stringify({ ...before, ...fields })) as SettingsRecord
  if (isDeepStrictEqual(before, after)) return undefined
  try {
    await replaceFile(disk, path, encodeText(`${JSON.stringify({ format: formatVersion, ...after }, undefined, 2)}\n`))
    return undefined
  } catch (error) {
    if (!(error instanceof OrbitError)) throw error
    await disk.discard(path).catch(() => {})
    return error
  }
}

/** Whether the store's program or server has asked to keep some history. */
export function retainsHistory(record: SettingsRecord | undefined): boolean {
  const options = record?.options ?? {}
  const limits = [options.historyMs, options.historyVersionsMax, options.historyRevisionsMax, options.historyBytesMax]
  return options.historyMs !== 0 && limits.some((limit) => Number(limit) > 0)
}
