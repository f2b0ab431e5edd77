/** `orbit orders replay` and `depth`: each format must produce the same book as an independent reference model. */

import assert from 'node:assert/strict'
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { gzipSync } from 'node:zlib'
import { Random } from '@orbitkv/base'
import { jsonInProcess, runInProcess } from '../../../in-process.ts'
import { ordersSchemas } from './schemas.ts'

const ordersFile = join(import.meta.dirname, '../../../../../../../shared/data/orders.csv')
const noOrders = !existsSync(ordersFile) && `${ordersFile} is not there`
const itchFile = join(ordersFile, '../itch50.sim')
const noItch = !existsSync(itchFile) && `${itchFile} is not there`
const header = 'id,timestamp,price,volume,action,direction\n'

class PlainBook extends Map<unknown, { isBid: boolean; price: number; quantity: number }> {
  take(id: unknown, quantity: number) {
    const order = this.get(id)
    if (order === undefined) return
    order.quantity -= quantity
    if (order.quantity <= 0) this.delete(id)
  }

  depth() {
    const side = (isBid: boolean) => {
      const totals = new Map<number, number>()
      for (const one of this.values())
        if (one.isBid === isBid) totals.set(one.price, (totals.get(one.price) ?? 0) + one.quantity)
      const levels = [...totals].sort(([a], [b]) => (isBid ? b - a : a - b))
      return levels.map(([price, quantity]) => ({ price: String(price), quantity: String(quantity) }))
    }
    return { bids: side(true), asks: side(false) }
  }
}

function market(t: TestContext) {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-replay-'))
  t.after(() => rmSync(folder, { recursive: true }))
  const argv = (args: string[]) => ['orders', ...args, '--data', 'data']
  return {
    write(name: string, contents: string | Uint8Array) {
      writeFileSync(join(folder, name), contents)
      return name
    },
    run: (...args: string[]) => runInProcess(argv(args), { folder }),
    replay: (...args: string[]) =>
      jsonInProcess<Record<string, number>>(argv(['replay', ...args]), ordersSchemas.ordersReplay.fields, { folder }),
    depth: (...args: string[]) =>
      jsonInProcess(argv(['depth', '--levels=10000', ...args]), ordersSchemas.ordersDepth.fields, { folder }),
  }
}

test("an exchange's CSV produces the reference book", { skip: noOrders }, async (t) => {
  const book = new PlainBook()
  const seen = new Set()
  let unknown = 0
  for (const line of readFileSync(ordersFile, 'utf8').trim().split('\n').slice(1)) {
    const [id, , , price, volume, action, direction] = line.trim().split(',')
    if (action !== 'created' && !seen.has(id)) unknown++
    if (action !== 'changed') seen.add(id)
    if (action === 'deleted') book.delete(id)
    else if (action === 'created' || book.has(id))
      book.set(id, { isBid: direction === 'bid', price: Number(price), quantity: Number(volume) })
  }
  const { replay, depth } = market(t)
  const report = await replay(ordersFile, '--format=csv')
  assert.deepEqual(
    [report.records, report.unknownOrders, report.rejected, report.openOrders],
    [50_414, unknown, 0, book.size],
  )
  assert.ok(report.outOfOrder! > 0)
  assert.deepEqual(await depth(), book.depth())
})

test('ITCH is read with 8-byte and with standard 6-byte timestamps', { skip: noItch }, async (t) => {
  const bytes = readFileSync(itchFile)
  const book = new PlainBook()
  const standard: Uint8Array[] = []
  for (let at = 0; at < bytes.length; at += 2 + bytes.readUInt16BE(at)) {
    const message = bytes.subarray(at + 2, at + 2 + bytes.readUInt16BE(at))
    standard.push(Uint8Array.of(0, message.length - 2), message.subarray(0, 5), message.subarray(7))
    const type = String.fromCharCode(message[0]!)
    if (!'AFECXDU'.includes(type)) continue
    const id = message.readBigUInt64BE(13)
    const old = book.get(id)
    if ('AF'.includes(type))
      book.set(id, {
        isBid: message[21] === 0x42,
        quantity: message.readUInt32BE(22),
        price: message.readUInt32BE(34) / 1e4,
      })
    else book.take(id, 'ECX'.includes(type) ? message.readUInt32BE(21) : Number.POSITIVE_INFINITY)
    if (type === 'U' && old)
      book.set(message.readBigUInt64BE(21), {
        ...old,
        quantity: message.readUInt32BE(29),
        price: message.readUInt32BE(33) / 1e4,
      })
  }
  const { replay, depth, write, run } = market(t)
  const cut = await run('replay', write('cut.itch', bytes.subarray(0, 300_001)))
  assert.match(cut.stderr, /cut.itch, byte \d+: the file ends within a message/)
  const report = await replay(write('day.gz', gzipSync(Buffer.concat(standard))), '--format=itch')
  assert.deepEqual(
    [report.records, report.rejected, report.openOrders, report.repeated! > 0],
    [20_004, 0, book.size, true],
  )
  assert.deepEqual(await depth('--instrument=SYM1'), book.depth())
})

test('ITCH is read in the framings of other tools, with one locate code for all stocks', async (t) => {
  const message = (type: string, length: number, order: number) => {
    const bytes = Buffer.alloc(length)
    bytes.write(type)
    if (order > 0) bytes.writeUInt32BE(order, 15)
    return bytes
  }
  const add = (order: number, stock: string) => {
    const bytes = message('A', 36, order)
    bytes.write('B', 19)
    bytes.writeUInt32BE(100, 20)
    bytes.write(stock, 24)
    bytes.writeUInt32BE(order * 10_000, 32)
    return bytes
  }
  const messages = [message('S', 12, 0), add(1, 'ACME'), add(2, 'OTHER   '), add(3, 'ACME    '), message('D', 19, 3)]
  const framings: Record<string, (length: number) => number[]> = {
    nasdaq: (length) => [0, length],
    littleEndian: (length) => [length, 0],
    zero: () => [0, 0],
    none: () => [],
  }
  for (const [name, prefix] of Object.entries(framings)) {
    const { replay, depth, write } = market(t)
    const file = gzipSync(Buffer.concat(messages.flatMap((one) => [Buffer.from(prefix(one.length)), one])))
    const { records, applied } = await replay(write('day.itch', file), '--instrument=ACME')
    assert.deepEqual([records, applied], [5, 3], name)
    assert.deepEqual(await depth(), { bids: [{ price: '1', quantity: '100' }], asks: [] }, name)
  }
})

test('replaying a LOBSTER file twice gives the same book', async (t) => {
  const random = new Random(7)
  const book = new PlainBook()
  const lines = ['34200.0,7,0,0,-1,-1']
  for (let id = 1; id < 4000; id++) {
    const type = random.pick([1, 1, 1, 2, 3, 4, 5])
    const order = type === 1 ? id : random.between(-50, id - 1)
    const [size, price, isBid] = [random.between(1, 100), 5_853_300 + random.between(-40, 40) * 100, random.chance(2)]
    lines.push(`${34_200 + id / 1000},${type},${order + 100},${size},${price},${isBid ? 1 : -1}`)
    if (type === 1) book.set(order, { isBid, price: price / 1e4, quantity: size })
    else if (type < 5) book.take(order, type === 3 ? Number.POSITIVE_INFINITY : size)
  }
  const { replay, depth, write } = market(t)
  const file = write('AAPL_2012-06-21_34200000_57600000_message_10.csv', lines.join('\r\n'))
  const first = await replay(file, '--format=lobster')
  assert.deepEqual(await replay(file, '--format=lobster'), {
    ...first,
    applied: 0,
    repeated: first.applied,
    rejected: 0,
  })
  assert.deepEqual(await depth('--instrument=AAPL'), book.depth())
})

test('unknown and out-of-order events are counted, and the book is drawn', async (t) => {
  const { run, write } = market(t)
  const rows = [
    '9,1,5,1,deleted,bid',
    '1,3,10.5,2e+01,created,bid',
    '2,2,11,5,created,ask',
    '3,4,9,1,created,bid',
    '3,5,9,0,deleted,bid',
    '3,6,9,1,changed,bid',
  ]
  const { stdout } = await run('replay', write('btc.csv', `\uFEFF${header}${rows.join('\n')}`))
  assert.match(
    stdout,
    /6 records; 2 open orders in 1 instrument\n +4 +applied\n +1 +for unknown orders.*\n +2 +out of order\n$/,
  )
  assert.match(
    (await run('depth')).stdout,
    /^btc after event 4\n.*\nask +11\.0 +5 +1 +█{8}\n-+\nbid +10\.5 +20 +1 +█{30}\n$/,
  )
  await run('replay', 'btc.csv', '--instrument=eth')
  assert.match((await run('depth')).stderr, /btc, eth; choose one with --instrument/)
})

test('an invalid file is rejected with the location and cause', async (t) => {
  const { run, write } = market(t)
  const cases: [string, string | Buffer, RegExp][] = [
    ['csv', `${header}1,1,5,1,created,bid\n2,1,5,0.5,created,bid`, /bad:3: volume is "0.5".*--lot/],
    ['csv', `${header}1,1,-5,1,created,bid`, /bad:2: price is "-5"/],
    ['csv', `${header}1,1,5,1,moved,bid`, /bad:2: action is "moved"/],
    ['csv', `${header}1,1,5,1,created`, /bad:2: the row has 5 fields/],
    ['csv', '1,1,1,1,1,1', /lacks the columns id, .*--format/],
    ['csv', '', /empty/],
    ['lobster', '1,9,1,1,1,1', /bad:1: type is "9"/],
    ['itch', header, /this is text.*--format/],
    ['itch', '', /empty/],
    ['itch', Buffer.from('d4c3b2a102000400', 'hex'), /a packet capture/],
    ['itch', Buffer.from('00055400006270', 'hex'), /ITCH 4/],
    ['itch', Buffer.from('28b52ffd00000000', 'hex'), /an archive.*only gzip/],
    ['itch', Buffer.from('9999999999999999', 'hex'), /byte 0: this is not an ITCH/],
  ]
  for (const [format, contents, message] of cases) {
    const { code, stderr } = await run('replay', write('bad', contents), `--format=${format}`)
    assert.deepEqual([code, message.test(stderr)], [7, true], stderr)
  }
})
