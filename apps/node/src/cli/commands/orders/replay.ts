/** `orbit orders replay`: applies a market data file to the order store of a directory. */

import { basename, resolve } from 'node:path'
import { openOrders } from '@orbitkv/orders'
import { formatUnits, scaleMax } from '@orbitkv/records'
import { fileSource, inputSource, type Source } from '@orbitkv/transfer'
import { cliErrors } from '../../../errors.ts'
import { counted, table, thousands } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { openFolder } from '../../open-target.ts'
import { checkOutdatedStore } from '../../outdated-store.ts'
import { Progress } from '../../terminal/progress.ts'
import type { Feed } from './feed.ts'
import { itchFeed } from './itch.ts'
import { Replayer } from './replayer.ts'
import { csvFeed, lobsterFeed } from './text-feeds.ts'

export async function replay(context: Context, file: string): Promise<number> {
  const raw = file === '-' ? inputSource(context.input) : await fileSource(file, resolve(context.folder, file))
  let bytesRead = 0
  async function* blocks(): AsyncIterable<Uint8Array> {
    for await (const block of raw.blocks()) {
      bytesRead += block.length
      yield block
    }
  }
  const feed = await openFeed(context, file, { ...raw, blocks })
  const { progress: surface, clock } = context
  const progress = new Progress({ surface, clock, label: `replaying ${raw.name}`, unit: 'records', total: raw.bytes })
  const replayer = new Replayer(feed)
  const totals = await apply(context, feed, replayer, () =>
    progress.update(replayer.counts.records, bytesRead),
  ).finally(() => progress.finish())
  await report(context, replayer, totals)
  return exitCodes.ok.code
}

async function openFeed({ args }: Context, file: string, source: Source): Promise<Feed> {
  const name = basename(file)
  const format = args.text('format') ?? (/itch/i.test(name) ? 'itch' : 'csv')
  const given = args.text('instrument')
  if (given !== undefined && !/^(?!\*$)[!-~]{1,32}$/.test(given)) {
    throw invalidFlag('instrument', given, 'expected up to 32 ASCII characters without spaces')
  }
  if (format === 'itch') return itchFeed(source, given)
  // LOBSTER names its files TICKER_DATE_START_END_message_LEVELS.csv.
  const stem = name.split(format === 'lobster' ? /[._]/ : '.', 1)[0]!
  const instrument = given ?? (stem.replace(/[^!-~]|^[*-]$/g, '').slice(0, 32) || 'orders')
  if (format === 'lobster') return lobsterFeed(source, instrument)
  const scaleOf = (flag: string, absent: number): number => {
    const step = args.text(flag)
    if (step === undefined) return absent
    if (/^(1|0\.0*1)$/.test(step) && step.length - 2 <= scaleMax) return Math.max(0, step.length - 2)
    throw invalidFlag(flag, step, 'expected 1, 0.1, 0.01 and so on')
  }
  return csvFeed(source, instrument, scaleOf('tick', 8), scaleOf('lot', 0))
}

function invalidFlag(name: string, given: string, fault: string): Error {
  return cliErrors.flag_invalid({ flag: `--${name}`, given, fault, command: 'orders' })
}

interface Totals {
  readonly instruments: number
  readonly openOrders: number
}

async function apply(context: Context, feed: Feed, replayer: Replayer, onProgress: () => void): Promise<Totals> {
  const rules = { tick: formatUnits(1, feed.priceScale), lot: formatUnits(1, feed.quantityScale), priceMin: '0' }
  checkOutdatedStore(context)
  const store = await openFolder(context, 'create')
  try {
    const orders = await openOrders(store, { instruments: { '*': rules } })
    try {
      for await (const _ of feed.read((event) => replayer.add(event))) {
        await replayer.flush(orders)
        onProgress()
      }
      await replayer.flush(orders)
      const instruments = await orders.instruments()
      return { instruments: instruments.length, openOrders: instruments.reduce((sum, one) => sum + one.openOrders, 0) }
    } finally {
      // Flush on failure too, so that the events before a bad record are stored.
      await replayer.flush(orders).finally(() => orders.close())
    }
  } finally {
    await store.close()
  }
}

async function report({ output, json }: Context, { counts, firstRejection }: Replayer, totals: Totals): Promise<void> {
  if (json) return output.json({ ...counts, ...totals })
  const rows: [number, string][] = [
    [counts.applied, 'applied'],
    [counts.unknownOrders, 'for unknown orders, placed before the file begins'],
    [counts.outOfOrder, 'out of order'],
    [counts.ignored, 'with no effect on a book'],
    [counts.repeated, 'applied by an earlier run'],
    [counts.rejected, `rejected; first: ${firstRejection}`],
  ]
  const shown = rows.filter(([count], index) => count > 0 || index < 3).map(([count, what]) => [thousands(count), what])
  await output.lines([
    `replayed ${counted(counts.records, 'record')}; ${counted(totals.openOrders, 'open order')} in ${counted(totals.instruments, 'instrument')}`,
    ...table(shown, [0]).map((line) => `  ${line}`),
  ])
}
