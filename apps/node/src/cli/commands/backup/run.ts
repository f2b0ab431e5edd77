/** `orbit backup`: makes, lists, verifies and prunes backups. */

import { divergenceOf, findOverdue, isComplete, type LogPart, type Manifest, type Overdue } from '@orbitkv/backup'
import { formatBytes } from '@orbitkv/base'
import {
  type BackupSet,
  chainsMinOf,
  keepFromIn,
  listSets,
  pickSet,
  prunePredecessors,
  pruneSet,
} from '@orbitkv/restore'
import { Repository } from '../../../directory/backup/repository.ts'
import { total } from '../../../directory/stores.ts'
import { cliErrors } from '../../../errors.ts'
import { counted, table, thousands } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { serverUnlessLocal } from '../../open-target.ts'
import { ownNodeUrl, ownUrlAfter } from '../../own-server.ts'
import { adopt } from './adopt.ts'
import { backUpByOwner } from './by-owner.ts'
import { backUpDirectory, backUpServer, printResult } from './now.ts'
import { backupDocument, timeText } from './output.ts'
import { verify } from './verify.ts'

type Action = (context: Context, repository: Repository) => Promise<number>

const actions: Readonly<Record<string, Action>> = { now, list, verify, prune, adopt }

export async function backup(context: Context): Promise<number> {
  const { args } = context
  const action = args.operand(0) ?? 'now'
  if (action !== 'now' && args.typed('url')) throw cliErrors.flags_conflict({ first: action, second: '--url' })
  if (action !== 'adopt' && args.typed('force'))
    throw cliErrors.flag_not_here({ flag: '--force', what: `orbit backup ${action}` })
  const url =
    action === 'now' && (args.typed('url') || !args.typed('to'))
      ? (serverUnlessLocal(context, 'redis') ?? ownNodeUrl(context, 'redis'))
      : undefined
  if (url !== undefined) {
    await printResult(context, await backUpServer(context, url))
    return exitCodes.ok.code
  }
  const repository = await Repository.open(context, '--to', { isPatient: action === 'verify' })
  try {
    return await actions[action](context, repository)
  } finally {
    repository.close()
  }
}

async function now(context: Context, repository: Repository): Promise<number> {
  const result = await backUpDirectory(context, repository)
    .catch((error) => backUpByOwner(context, repository, error))
    .catch((error) => {
      // A server backs up only to its own target.
      if (context.args.typed('to')) throw error
      return backUpServer(context, ownUrlAfter(context, error, 'redis'))
    })
  await printResult(context, result)
  return exitCodes.ok.code
}

async function list({ output, notes, json, args }: Context, repository: Repository): Promise<number> {
  const wanted = args.text('store')
  const sets = wanted === undefined ? await listSets(repository) : [await pickSet(repository, wanted)]
  const documents: object[] = []
  const lines: string[] = []
  const changes: string[] = []
  const owner = (await repository.ownership.read())?.owner
  const unreadable = sets.flatMap((set) => set.unreadable)
  for (const { set, directory, storeId } of sets.flatMap(({ members }) => members)) {
    const { manifests, unreadable: own, parts = [] } = await repository.at(directory).history(storeId)
    unreadable.push(...own)
    const name = directory === '' ? `store ${set}` : `store ${set}, ${directory} (${storeId})`
    const title = output.styles.bold(name)
    documents.push(...manifests.map((manifest) => backupDocument(directory, manifest)))
    const role = sets.length > 1 && set === owner ? ', the owner' : ''
    lines.push(
      `${title}, ${counted(manifests.filter(isComplete).length, 'backup')}${role}`,
      ...tableOf(manifests, parts),
    )
    changes.push(...changesOf(manifests).map((change) => `${name}: ${change}`))
  }
  if (json) await output.json({ target: repository.where, owner, backups: documents })
  else await output.lines(documents.length + unreadable.length === 0 ? [`no backups in ${repository.where}`] : lines)
  if (!json) for (const change of changes) notes.line(change)
  if (unreadable.length > 0) throw unreadable[0].error
  return exitCodes.ok.code
}

function tableOf(manifests: readonly Manifest[], parts: readonly LogPart[]): string[] {
  const rows = manifests.map(({ sequence, kind, finishedAt, oldest, end, bytesCopied }) => [
    String(sequence),
    kind,
    new Date(finishedAt).toISOString(),
    `${thousands(oldest.revision)} to ${thousands(end.revision)}`,
    formatBytes(bytesCopied),
  ])
  // A store's time falls when it is reset, so the newest backup counts and not the latest time.
  const newest = manifests.at(-1)?.end
  const ends = [...manifests.slice(-2), ...parts].filter(({ end }) => end.revision >= (newest?.revision ?? 0))
  const timeMax = ends.reduce((latest, { end }) => Math.max(latest, end.time), 0)
  const heading = ['', 'kind', 'made', 'revisions', 'copied']
  return [...table([heading, ...rows], [0, 4]), `up to ${timeText(timeMax) ?? 'the beginning'}`]
}

function changesOf(manifests: readonly Manifest[]): string[] {
  return manifests.flatMap((one, index) => {
    const earlier = manifests.slice(Math.max(0, index - 2), index)
    const divergence = one.kind === 'full' ? divergenceOf(one, earlier) : undefined
    return divergence
      ? `backup ${one.sequence} does not continue the one before, and applies from ${timeText(divergence.time)}`
      : []
  })
}

async function prune(context: Context, repository: Repository): Promise<number> {
  const { output, json, args, config, clock, interrupts } = context
  const set = await pickSet(repository, args.text('store'))
  const record = await repository.ownership.read()
  const keepMs = config.effective('backup.keep').origin.kind === 'default' ? record?.keep : config.get('backup.keep')
  if (keepMs === undefined) throw cliErrors.no_retention({ target: repository.where })
  const options = { clock, keepMs, signal: interrupts.signal }
  const keepFrom = await keepFromIn(repository, set, options)
  const reports = await pruneSet(repository, set, { ...options, keepFrom, chainsMin: chainsMinOf(record, keepMs) })
  if (record?.owner === set.id) reports.push(...(await prunePredecessors(repository, record, options)))
  const backupsRemoved = total(reports, 'backupsRemoved')
  const piecesRemoved = total(reports, 'piecesRemoved')
  const backupsKept = total(reports, 'backupsKept')
  const backupsRetained = total(reports, 'backupsRetained')
  const piecesRetained = total(reports, 'piecesRetained')
  const retained = backupsRetained + piecesRetained > 0 ? { backupsRetained, piecesRetained } : undefined
  const reasons = backupsRetained > 0 || interrupts.signal.aborted ? [] : await reasonsToKeep(repository, set, keepFrom)
  for (const reason of reasons) context.notes.line(reason)
  if (json)
    await output.json({
      target: repository.where,
      store: set.id,
      backupsRemoved,
      piecesRemoved,
      backupsKept,
      ...retained,
      ...(reasons.length > 0 && { note: reasons.join('\n') }),
    })
  else {
    await output.lines([
      `removed ${counted(backupsRemoved, 'backup')} and ${counted(piecesRemoved, 'object')}; ${counted(backupsKept, 'backup')} kept`,
      ...(retained
        ? [
            `the bucket still retains ${counted(backupsRetained, 'expired backup')} and ${counted(piecesRetained, 'unused object')}`,
          ]
        : []),
    ])
  }
  return exitCodes.ok.code
}

const overdueReasons: Readonly<Record<Overdue['successor'], string>> = {
  none: 'all later backups build on them; run `orbit backup --full`, or leave out the kind of store.backup',
  young: 'later backups build on them; a prune removes them once the next full backup is older than --keep',
  unfit: 'a restore still needs them; run `orbit backup verify`, and `orbit backup --full` if it finds damage',
}

async function reasonsToKeep(repository: Repository, set: BackupSet, keepFrom: number): Promise<string[]> {
  const overdue: Overdue[] = []
  for (const { directory, storeId } of set.members) {
    const found = await findOverdue(repository.at(directory), storeId, keepFrom)
    if (found !== undefined) overdue.push(found)
  }
  return Array.from(
    Map.groupBy(overdue, ({ successor }) => successor),
    ([successor, group]) => {
      const since = timeText(Math.min(...group.map(({ first }) => first.finishedAt)))
      const count = counted(total(group, 'backupCount'), 'expired backup')
      return `kept ${count}, the oldest of ${since}: ${overdueReasons[successor]}`
    },
  )
}
