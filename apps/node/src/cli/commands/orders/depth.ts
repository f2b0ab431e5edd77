/** `orbit orders depth`: draws an order book from a data directory, which is opened read-only. */

import { Book, type Depth, type Level } from '@orbitkv/orders'
import { realDisk } from '@orbitkv/runtime'
import { open, type Store } from 'orbitkv'
import { storeOptions } from '../../../config/store-options.ts'
import { hasShards, readShardsFile, shardPath } from '../../../directory/sharded.ts'
import type { Styles } from '../../../styles.ts'
import { table } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { openFolder } from '../../open-target.ts'
import { checkOutdatedStore } from '../../outdated-store.ts'
import { replayErrors } from './errors.ts'

const barWidth = 30
const namesShownMax = 20

export async function depth(context: Context): Promise<number> {
  const { args, config, output } = context
  const path = config.get('persistence.mmap.data_dir')
  const books = await readBooks(context, path, args.number('levels') ?? 10)
  const names = [...books.keys()].sort()
  const listed = names.slice(0, namesShownMax).join(', ') + (names.length > namesShownMax ? ', ...' : '')
  if (names.length === 0) throw replayErrors.no_orders({ path, detail: '' })
  const name = args.text('instrument') ?? (names.length === 1 ? names[0] : undefined)
  if (name === undefined) throw replayErrors.choose_instrument({ path, names: listed })
  const book = books.get(name)
  if (book === undefined) throw replayErrors.no_orders({ path, detail: ` in ${name}; it has ${listed}` })
  const bare = (levels: readonly Level[]): object[] => levels.map(({ price, quantity }) => ({ price, quantity }))
  if (context.json) await output.json({ bids: bare(book.bids), asks: bare(book.asks) })
  else await output.lines([`${output.styles.bold(name)} after event ${book.sequence}`, ...draw(book, output.styles)])
  return exitCodes.ok.code
}

async function readBooks(context: Context, path: string, levels: number): Promise<Map<string, Depth>> {
  checkOutdatedStore(context)
  const disk = realDisk()
  const options = { ...storeOptions(context.config), readOnly: true, createIfMissing: false }
  const openers: (() => Promise<Store>)[] = hasShards(disk, path)
    ? Array.from(
        { length: readShardsFile(disk, path).shards },
        (_, shard) => () => open(shardPath(path, shard), options),
      )
    : [() => openFolder(context, 'read')]
  const books = new Map<string, Depth>()
  for (const openStore of openers) {
    const store = await openStore()
    try {
      store.owner.beginTurn()
      const book = new Book(store.owner, new Map())
      for (const { name } of book.instruments.stored()) books.set(name, book.depth(name, levels))
    } finally {
      await store.close()
    }
  }
  return books
}

/** Draws asks above bids, so that prices descend. */
function draw({ bids, asks }: Depth, styles: Styles): string[] {
  const levels = [...asks.toReversed(), ...bids]
  if (levels.length === 0) return ['the book is empty']
  const largest = Math.max(...levels.map(({ quantity }) => Number(quantity)))
  const prices = aligned(levels.map(({ price }) => price))
  const quantities = aligned(levels.map(({ quantity }) => quantity))
  const rows = levels.map(({ orders }, index) => [
    index < asks.length ? 'ask' : 'bid',
    prices[index]!,
    quantities[index]!,
    String(orders),
  ])
  const [header = '', ...lines] = table([['', 'price', 'quantity', 'orders'], ...rows], [1, 2, 3])
  const drawn = lines.map((line, index) => {
    const bar = '█'.repeat(Math.ceil((Number(levels[index]!.quantity) / largest) * barWidth))
    return `${line}  ${index < asks.length ? styles.bad(bar) : styles.good(bar)}`
  })
  return [styles.dim(header), ...drawn.toSpliced(asks.length, 0, styles.dim('-'.repeat(header.length)))]
}

/** Pads decimals to the same number of places. */
function aligned(decimals: readonly string[]): string[] {
  const parts = decimals.map((text) => text.split('.'))
  const places = Math.max(...parts.map(([, fraction = '']) => fraction.length))
  return parts.map(([whole = '', fraction = '']) => (places === 0 ? whole : `${whole}.${fraction.padEnd(places, '0')}`))
}
