/** `orbit tier`: shows, moves, releases and repairs tiered data in every store of a data directory. */

import { formatBytes, hasCode } from '@orbitkv/base'
import { realDisk } from '@orbitkv/runtime'
import { isCollectionKeyspace } from '@orbitkv/store'
import { readTierStatus, requestRelease, type Tier, type TierStatus } from '@orbitkv/tiering'
import { jsonFromBytes } from '@orbitkv/transfer/basics'
import { open, type StoreTiers, tiersOf } from 'orbitkv'
import { storeOptions } from '../../../config/store-options.ts'
import { optionsFromRecord } from '../../../directory/recorded.ts'
import { cliErrors } from '../../../errors.ts'
import { counted, shortText } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { folderInUse } from '../../open-target.ts'
import { storesIn } from '../convert/run.ts'

export async function tier(context: Context): Promise<number> {
  const { args, config, output, json } = context
  const action = args.operands[0]?.text ?? 'status'
  for (const [flag, other] of Object.entries({ to: 'move', before: 'release', 'delete-keys': 'repair' })) {
    if (args.typed(flag) && action !== other) throw cliErrors.flag_needs_flag({ flag: `--${flag}`, other })
  }
  if (args.typed('bucket-lost') && !args.on('delete-keys'))
    throw cliErrors.flag_needs_flag({ flag: '--bucket-lost', other: '--delete-keys' })
  const run = actions[action](context)
  const root = config.get('persistence.mmap.data_dir')
  const stores = []
  let exit: number = exitCodes.ok.code
  for (const path of storesIn(root)) {
    const { notes = [], isDamaged, ...result } = await run(path)
    if (isDamaged) exit = exitCodes.damage.code
    stores.push({ path, ...result })
    if (!json) await output.lines([...notes, describe(path, result)])
  }
  if (json) await output.json({ path: root, stores })
  return exit
}

interface Result extends TierStatus {
  readonly notes?: readonly string[]
  readonly lostKeys?: readonly object[]
  /** Set if lost data remains after the command, which then exits with the damage code. */
  readonly isDamaged?: boolean
}

type Action = (context: Context) => (path: string) => Promise<Result>

const status: Action = () => async (path) => readTierStatus(realDisk(), path)

const move: Action = (context) => (path) =>
  runOn(context, path, (tiers) => tiers.move(context.args.text('to') as Tier | undefined))

const release: Action = (context) => {
  const given = context.args.text('before') ?? ''
  const before = new Date(/^\d{4}-\d\d-\d\d/.test(given) ? given : Number.NaN)
  if (Number.isNaN(before.getTime())) {
    throw cliErrors.missing_argument({ argument: '--before with a time such as 2026-01-31T12:00:00Z', command: 'tier' })
  }
  return (path) =>
    runOn(context, path, (tiers) => tiers.release(before)).catch(async (error: unknown) => {
      if (!hasCode(error, 'cli.folder_in_use')) throw error
      await requestRelease(realDisk(), path, Math.min(before.getTime(), context.clock.now()))
      const notes = [`${path} is in use; its process will release the objects within five minutes`]
      return { ...readTierStatus(realDisk(), path), notes }
    })
}

const repair: Action = (context) => (path) =>
  runOn(context, path, async (tiers) => {
    const deleteKeys = context.args.on('delete-keys')
    const { rebuilt, losses } = await tiers.repair({ deleteKeys, bucketLost: context.args.on('bucket-lost') })
    const lost = losses.flatMap(({ object, keys }) => keys.map((key) => ({ object, ...key })))
    const keys = lost.filter(({ keyspace }) => !isCollectionKeyspace(keyspace))
    const elements = lost.length - keys.length
    const notes = [
      ...rebuilt.map((file) => `rebuilt: ${file}`),
      ...losses.map(({ object, problem }) => `cold/${object}: ${problem}`),
      ...keys.map(
        ({ keyspace, key }) => `${deleteKeys ? 'deleted' : 'lost'}: ${shortText(key)} in keyspace ${keyspace}`,
      ),
    ]
    if (keys.length > 0 && !deleteKeys)
      notes.push('restore the objects from a copy, or run this again with --delete-keys')
    if (elements > 0)
      notes.push(`lost: ${counted(elements, 'element')} of Redis collections; DEL each collection whose read fails`)
    const lostKeys = lost.map((one) => ({ ...one, key: jsonFromBytes(one.key) }))
    return { ...tiers.status(), notes, lostKeys, isDamaged: elements > 0 || (keys.length > 0 && !deleteKeys) }
  })

const actions: Readonly<Record<string, Action>> = { status, move, release, repair }

async function runOn(
  { args, config }: Context,
  path: string,
  action: (tiers: StoreTiers) => Promise<Result>,
): Promise<Result> {
  const { backend: _, tiering, ...options } = { ...storeOptions(config), ...optionsFromRecord(config) }
  try {
    const store = await open(path, { ...options, tiering: { ...tiering, enabled: false }, createIfMissing: false })
    return await action(tiersOf(store)).finally(() => store.close())
  } catch (error) {
    throw hasCode(error, 'disk.locked') ? folderInUse(path, args, error) : error
  }
}

function describe(path: string, { hotBytes, warmBytes, coldBytes, retainedBytes }: TierStatus): string {
  const retained = retainedBytes === 0 ? '' : ` (${formatBytes(retainedBytes)} only for backups and replicas)`
  return `${path}: hot ${formatBytes(hotBytes)}, warm ${formatBytes(warmBytes)}, cold ${formatBytes(coldBytes)}${retained}`
}
