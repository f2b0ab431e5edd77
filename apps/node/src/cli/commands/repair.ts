/** `orbit repair`: salvages a damaged data directory into a new one. */

import { constants, copyFile, mkdir, open, readdir, stat } from 'node:fs/promises'
import { basename, resolve } from 'node:path'
import { formatBytes, hasCode } from '@orbitkv/base'
import { engineErrors } from '@orbitkv/engine'
import { lockSource } from '@orbitkv/log'
import { entriesOf } from '@orbitkv/log/layout'
import { handOver, realDisk, realRandomUint32, syncHandle } from '@orbitkv/runtime'
import { assertWarmMounted, createRepairedCatalog } from '@orbitkv/tiering'
import { jsonFromBytes } from '@orbitkv/transfer/basics'
import { type Lost, type RepairReport, repairStore } from 'orbitkv'
import { type DataDirectory, pathOf, readDirectory, total } from '../../directory/stores.ts'
import { cliErrors } from '../../errors.ts'
import { counted, shortText } from '../../text.ts'
import type { Context } from '../context.ts'
import { exitCodes } from '../exit-codes.ts'
import { folderInUse } from '../open-target.ts'

export async function repair(context: Context): Promise<number> {
  const { args, config, output, json } = context
  const directory = await readDirectory(config, { isDamaged: true })
  const { path } = directory
  const target = args.text('to') ?? `${path.replace(/\/+$/, '')}.repaired`
  const lock = directory.sharded && (await run(context, path, () => lockSource(realDisk(), path))).lock
  const report = await repairDirectory(context, directory, target).finally(() => lock?.release())
  const isValid = report.faults.length === 0
  if (json) await output.json(document(path, target, report))
  else await printReport(context, path, target, report)
  return isValid || report.isWritten ? exitCodes.ok.code : exitCodes.damage.code
}

/** Repairs the damaged stores and copies the others, so that the target can replace the whole directory. */
async function repairDirectory(context: Context, directory: DataDirectory, target: string): Promise<RepairReport> {
  const { path, stores } = directory
  const disk = realDisk()
  const [found] = stores.length > 1 ? entriesOf(disk, target) : []
  if (found !== undefined) throw engineErrors.not_a_store({ path: target, found })
  for (const store of stores) assertWarmMounted(disk, pathOf(path, store))
  const reports: RepairReport[] = []
  for (const store of stores) {
    const options = { disk, clock: context.clock, target: pathOf(target, store), dryRun: context.args.on('dry-run') }
    reports.push(await run(context, pathOf(path, store), () => repairStore(pathOf(path, store), options)))
  }
  const repaired = stores.filter((_, index) => reports[index].isWritten).map((store) => store.directory)
  if (repaired.length > 0) {
    const isStore = (name: string): boolean => stores.some((store) => store.directory === name)
    const isRepaired = (name: string): boolean => repaired.includes(isStore(name) ? name : '')
    for (const name of entriesOf(disk, path)) {
      if (!isRepaired(name)) await copyDurably(`${path}/${name}`, `${target}/${name}`, resolve(target))
    }
    // The undamaged stores' copies also replace their originals, so give each a tier catalog that lets it take over the
    // original's objects in cold storage.
    for (const store of stores.filter(({ directory }) => !repaired.includes(directory))) {
      const paths = { source: pathOf(path, store), target: pathOf(target, store) }
      await createRepairedCatalog(disk, paths, realRandomUint32)
    }
    handOver(disk, target, path)
    await disk.syncDirectory(target)
  }
  const indexes = reports.flatMap(({ indexesToRebuild = [] }) => indexesToRebuild)
  return {
    faults: reports.flatMap(({ faults }) => faults),
    lost: reports.flatMap(({ lost }) => lost),
    batchesKept: total(reports, 'batchesKept'),
    recordsKept: total(reports, 'recordsKept'),
    isWritten: repaired.length > 0,
    unused: reports.flatMap(({ unused = [] }) => unused),
    indexesToRebuild: [...new Map(indexes.map((index) => [JSON.stringify(index), index])).values()],
    keyspacesRenamed: [...new Set(reports.flatMap(({ keyspacesRenamed = [] }) => keyspacesRenamed))],
  }
}

/**
 * Copies a file or directory tree and syncs it. Skips lock files and `except`, the root of the copy, which may be
 * inside the source.
 */
async function copyDurably(source: string, target: string, except: string): Promise<void> {
  if (/^lock(\.|$)/.test(basename(source)) || resolve(source) === except) return
  if ((await stat(source)).isDirectory()) {
    await mkdir(target)
    for (const name of await readdir(source)) await copyDurably(`${source}/${name}`, `${target}/${name}`, except)
  } else await copyFile(source, target, constants.COPYFILE_FICLONE)
  const file = await open(target)
  await syncHandle(file).finally(() => file.close())
}

async function run<Result>({ args }: Context, path: string, work: () => Promise<Result>): Promise<Result> {
  try {
    return await work()
  } catch (error) {
    if (hasCode(error, 'disk.not_found')) throw cliErrors.no_store({ path }, error)
    if (hasCode(error, 'disk.locked')) throw folderInUse(path, args, error)
    throw error
  }
}

function document(path: string, target: string, report: RepairReport): object {
  const { faults, lost, batchesKept, recordsKept, isWritten, indexesToRebuild = [], keyspacesRenamed = [] } = report
  return {
    path,
    ok: faults.length === 0,
    ...(isWritten ? { repaired: target } : {}),
    faults,
    lost: lost.map((range) => ({
      file: range.file,
      offset: range.offset,
      bytes: range.bytes,
      ...(range.positions === undefined ? {} : { positions: range.positions }),
      ...(range.recordsSaved === undefined ? {} : { recordsSaved: range.recordsSaved }),
      ...(range.records === undefined ? {} : { records: range.records }),
      ...(range.keys?.after === undefined ? {} : { keyAfter: jsonFromBytes(range.keys.after) }),
      ...(range.keys?.before === undefined ? {} : { keyBefore: jsonFromBytes(range.keys.before) }),
    })),
    ...(report.unused?.length && { unused: report.unused.map((file) => ({ file })) }),
    ...(indexesToRebuild.length > 0 && { indexesToRebuild }),
    ...(keyspacesRenamed.length > 0 && { keyspacesRenamed: keyspacesRenamed.map((name) => ({ name })) }),
    batchesKept,
    recordsKept,
  }
}

async function printReport(
  { output, args }: Context,
  path: string,
  target: string,
  report: RepairReport,
): Promise<void> {
  const { faults, lost, recordsKept, isWritten } = report
  if (faults.length === 0) {
    await output.lines([
      `${output.styles.good('valid')}: ${path}, ${counted(recordsKept, 'record')}; nothing to repair`,
    ])
    return
  }
  const lines = faults.map(({ file, offset, problem }) => `${file}: damaged at byte ${offset}: ${problem}`)
  lines.push(...lost.map((range) => `lost: ${describe(range)}`))
  for (const file of report.unused ?? [])
    lines.push(`not used: ${file}, which may hold newer data; keep it until you know that nothing is missing`)
  for (const name of report.keyspacesRenamed ?? [])
    lines.push(`lost: the name of a keyspace or index; its records are in the keyspace ${name}`)
  for (const { keyspace, index } of report.indexesToRebuild ?? [])
    lines.push(`to rebuild: the index ${index} of ${keyspace}; its program should await ready() before it writes`)
  const kept = `${counted(recordsKept, 'record')} kept`
  if (isWritten) {
    lines.push(`repaired: ${target}, ${kept}; ${path} is unchanged: move it away, then rename ${target} to replace it`)
  } else if (args.on('dry-run')) lines.push(`dry run: ${kept} by a repair; nothing was written`)
  await output.lines(lines)
}

function describe({ file, offset, bytes, positions, recordsSaved, records, keys }: Lost): string {
  // The lsm_tree, rocksdb and btree backends report 0 bytes when they cannot tell the size of a loss.
  const parts = [bytes > 0 ? `${file}, ${formatBytes(bytes)} from byte ${offset}` : `${file}, at byte ${offset}`]
  if (positions !== undefined) {
    parts.push(
      positions.first === positions.last
        ? `position ${positions.first}`
        : `positions ${positions.first} to ${positions.last}`,
    )
  }
  if (recordsSaved !== undefined && recordsSaved > 0) parts.push(`except for ${counted(recordsSaved, 'record')}`)
  if (records !== undefined) parts.push(counted(records, 'record'))
  if (keys?.after !== undefined) parts.push(`from the key ${shortText(keys.after)}`)
  if (keys?.before !== undefined) parts.push(`before the key ${shortText(keys.before)}`)
  return parts.join(', ')
}
