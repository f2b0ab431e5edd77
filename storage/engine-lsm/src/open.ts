/** Opens a tree: reads or creates the manifest, and removes what an interrupted flush or compaction left behind. */

import { engineErrors, type OpenTable, type TableContext } from '@orbitkv/engine'
import { commitFile, stagedPathOf } from '@orbitkv/runtime'
import { filesOf } from './compaction/policy.ts'
import { type LsmConfig, type LsmSizes, lsmConfig } from './config.ts'
import { copyManifest, type Manifest, manifestName, readManifest, writeManifest } from './manifest.ts'
import { newestManifest } from './salvage.ts'
import { LsmTree } from './tree.ts'

const emptyManifest: Manifest = { nextFileNumber: 1, runs: [] }

/** Throws `config.invalid`. Opening fails with `engine.corrupt` or `engine.newer_format`, and then changes nothing. */
export function lsmTable(settings: Readonly<Partial<LsmConfig>> = {}, sizes?: LsmSizes): OpenTable {
  const config = lsmConfig.parse({ ...settings })
  return async (context) => {
    const manifest = context.readOnly ? inspect(context) : await recover(context)
    const tree = new LsmTree(context, config, manifest, sizes ?? config)
    return context.readOnly ? Object.assign(tree, { unlistedFiles: () => unlistedFiles(context, manifest) }) : tree
  }
}

function inspect(context: TableContext): Manifest {
  if (isNew(context)) return emptyManifest
  return context.onLoss === undefined ? readComplete(context) : newestManifest(context)
}

async function recover(context: TableContext): Promise<Manifest> {
  const { disk, directory } = context
  const path = `${directory}/${manifestName}`
  if (isNew(context)) {
    await writeManifest(disk, stagedPathOf(path), emptyManifest)
    await commitFile(disk, path)
  }
  // A killed process may have renamed the manifest without syncing, and the previous manifest lists different files.
  await disk.syncDirectory(directory)
  const manifest = readComplete(context)
  for (const file of unlistedFiles(context, manifest)) await disk.discard(file)
  for (const name of disk.list(directory))
    if (name.startsWith(`${manifestName}.`)) await disk.discard(`${directory}/${name}`)
  await copyManifest(disk, directory, manifest)
  return manifest
}

function unlistedFiles({ disk, directory }: TableContext, { runs }: Manifest): string[] {
  const live = new Set(filesOf(runs).map(({ name }) => name))
  return disk.list(directory).flatMap((name) => (isSortedFile(name) && !live.has(name) ? `${directory}/${name}` : []))
}

function isNew({ disk, directory }: TableContext): boolean {
  return !disk.list(directory).some((name) => name === manifestName || isSortedFile(name))
}

function readComplete({ disk, directory }: TableContext): Manifest {
  const manifest = readManifest(disk, `${directory}/${manifestName}`)
  for (const { name } of filesOf(manifest.runs)) {
    const file = `${directory}/${name}`
    if (!disk.exists(file)) throw engineErrors.corrupt({ file, offset: 0, problem: 'it is missing' })
  }
  return manifest
}

function isSortedFile(name: string): boolean {
  return name.endsWith('.sst')
}
