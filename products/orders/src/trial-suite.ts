/** Drives an order store, embedded or remote, together with the reference model, and compares the two. */

import assert from 'node:assert/strict'
import type { Random } from '@orbitkv/base'
import type { Command, Execution, ListQuery, Order, Orders } from './index.ts'
import { inText, isOpen, type Model, names, randomRules, remainingOf, rulesOf, users } from './model-suite.ts'

export { inText, Model, names, rulesOf, users } from './model-suite.ts'

type Calls = Omit<Orders, 'retire'>
type List = 'listOpen' | 'listFinished' | 'listTrades'

export interface Trial {
  readonly orders: Calls
  readonly model: Model
  readonly random: Random
}

const fields = [
  'instrument',
  'id',
  'clientOrderId',
  'state',
  'version',
  'price',
  'quantity',
  'filled',
  'data',
  'priority',
]
const summary = (order: object | undefined) => fields.map((field) => Reflect.get(order!, field)).join()
const expectedSummary = (plain: Model['orders'][number]) =>
  summary({ ...inText(plain), priority: isOpen(plain) ? plain.priority : undefined })
const outcomeOf = ({ code }: { code?: string }) => code!.slice(7).replace(/not_found|illegal_transition/, 'not open')

/** Runs `count` random commands among those that `isWanted` accepts. */
export async function runBatch(
  { orders, model, random }: Trial,
  count: number,
  atomic: boolean,
  isWanted = (_: Record<string, unknown>) => true,
) {
  const before = atomic && structuredClone({ ...model })
  const commands: Command[] = []
  const expected: unknown[] = []
  while (commands.length < count) {
    const command = model.randomCommand(random)
    if (!isWanted(command)) continue
    const outcome = model.run(command)
    // Most rejected commands are left out of an atomic batch, so that it fails late if at all.
    if (atomic && typeof outcome === 'string' && !random.chance(count)) continue
    commands.push(inText(command) as Command)
    expected.push(outcome)
  }
  const index = atomic ? expected.findIndex((outcome) => typeof outcome === 'string') : -1
  if (index < 0) {
    const results = await orders.execute(commands, { atomic })
    return assert.deepEqual(
      results.map((result) => (result.error ? outcomeOf(result.error) : result.id)),
      expected,
    )
  }
  const error = await orders.execute(commands, { atomic }).then(
    () => assert.fail('it is rejected'),
    (thrown) => thrown,
  )
  assert.deepEqual([outcomeOf(error), error.details.index], [expected[index], index])
  Object.assign(model, before)
}

export async function compareQueries(trial: Trial) {
  const { orders, model, random } = trial
  const [instrument, user] = [random.pick(names), random.pick(users)]
  const { bids, asks } = await orders.depth(instrument, 100)
  assert.deepEqual([bids, asks], [model.levels(instrument, 'buy'), model.levels(instrument, 'sell')])

  const own = model.orders.filter((one) => one.user === user)
  const firstPage = await orders.active({ user, limit: 9 })
  const active = [...firstPage, ...(await orders.active({ user, after: firstPage.at(-1) }))]
  const open = names.flatMap((name) => own.filter((one) => isOpen(one) && one.instrument === name))
  assert.deepEqual(active.map(summary), open.map(expectedSummary))

  const limit = random.between(10, 60)
  const book = []
  for (let cursor: string | undefined, isFirst = true; isFirst || cursor; isFirst = false) {
    const page = await orders.snapshot({ instrument, cursor, limit })
    book.push(...page.orders)
    cursor = page.next
  }
  assert.deepEqual(
    book.map(summary),
    ['buy', 'sell'].flatMap((side) => model.queue(instrument, side)).map(expectedSummary),
  )

  const history = []
  for (let before: number | undefined, isFirst = true; isFirst || before; isFirst = false) {
    const page = await orders.orderHistory({ instrument, user, before, limit })
    history.push(...page.orders)
    before = page.next
  }
  const finished = own.filter((one) => !isOpen(one) && !one.isRemoved && one.instrument === instrument)
  assert.deepEqual(history.map(summary), finished.sort((a, b) => b.sequence - a.sequence).map(expectedSummary))

  await compareList(trial, user, random.pick(['listOpen', 'listFinished', 'listTrades'] as const))

  for (let i = 0; i < 3 && model.orders.length > 0; i++) {
    const one = random.pick(model.orders)
    const ref = { instrument: one.instrument, id: one.id }
    if (one.isRemoved) {
      await assert.rejects(orders.get(ref), { code: 'orders.archive_mismatch' })
      continue
    }
    assert.equal(summary(await orders.get(ref)), expectedSummary(one))
    assert.equal(
      (await orders.get({ ...ref, id: undefined, user: one.user, clientOrderId: one.clientOrderId }))?.id,
      one.id,
    )
    assert.equal(await orders.get({ ...ref, user: 'nobody' }), undefined)
    const first = await orders.executions({ ...ref, limit: 1 })
    const executions = [...first, ...(await orders.executions({ ...ref, after: first[0]?.sequence }))]
    assert.deepEqual(
      executions.map(({ sequence, price, quantity, tradeId }) => [sequence, price, quantity, tradeId].join()),
      one.executions,
    )
  }
}

/** Reads all pages of a list, and checks that each but the last is full. */
export async function readList(orders: Calls, list: List, query: ListQuery): Promise<(Order | Execution)[]> {
  const all = []
  for (let cursor: string | undefined; ; ) {
    const page = await orders[list]({ ...query, cursor })
    const rows = 'orders' in page ? page.orders : page.executions
    all.push(...rows)
    cursor = page.next
    if (cursor === undefined) return all
    assert.equal(rows.length, query.limit ?? 100)
  }
}

export const timeIn = (row: Order | Execution): number =>
  'executedAt' in row ? row.executedAt : row.remaining === '0' ? row.updatedAt : row.createdAt

/** The model has no clock. It gives the rows of each instrument, and the store's own times give their merged order. */
export async function compareList({ orders, model, random }: Trial, user: string, list: List) {
  const all = await readList(orders, list, { user, limit: random.between(10, 60) })
  for (const instrument of names) {
    const own = model.orders.filter((one) => one.user === user && one.instrument === instrument)
    const expected = {
      listOpen: () => own.filter(isOpen).reverse().map(expectedSummary),
      listFinished: () =>
        own
          .filter((one) => !isOpen(one) && !one.isRemoved)
          .sort((a, b) => b.sequence - a.sequence)
          .map(expectedSummary),
      listTrades: () =>
        own.flatMap((one) => one.executions).sort((a, b) => Number.parseInt(b, 10) - Number.parseInt(a, 10)),
    }
    const found = all.filter((row) => row.instrument === instrument)
    assert.deepEqual(
      found.map((row) =>
        'executedAt' in row ? [row.sequence, row.price, row.quantity, row.tradeId].join() : summary(row),
      ),
      expected[list](),
    )
  }
  assert.deepEqual(
    all.map(timeIn),
    all.map(timeIn).sort((a, b) => b - a),
  )
  if (all.length === 0) return
  const [from, to] = [timeIn(random.pick(all)), timeIn(random.pick(all))].sort((a, b) => a - b) as [number, number]
  const instrument = random.pick([undefined, ...names])
  assert.deepEqual(
    await readList(orders, list, { user, ...(instrument && { instrument }), from, to, limit: 25 }),
    all.filter((row) => timeIn(row) >= from && timeIn(row) < to && (instrument ?? row.instrument) === row.instrument),
  )
}

/** Now and then cancels a user's orders, halts or resumes an instrument, or changes its rules. */
export async function operate(trial: Trial) {
  const { orders, model, random } = trial
  const [instrument, user] = [random.pick(names), random.pick(users)]
  if (random.chance(15)) {
    const side = random.pick(['buy', 'sell'] as const)
    const cancelled = model.orders.filter((one) => isOpen(one) && one.user === user && one.side === side)
    assert.equal(await orders.cancelAll({ user, side }), cancelled.length)
    for (const order of cancelled) model.record(Object.assign(order, { state: 'cancelled' }))
  }
  if (model.halted.delete(instrument)) await orders.resume(instrument)
  else if (random.chance(20) && model.halted.add(instrument)) await orders.halt(instrument)
  else if (random.chance(4)) await changeRules(trial, instrument)
}

/** Whatever the new rules are, a matcher must be able to trade until the book no longer crosses. */
export async function changeRules({ orders, model, random }: Trial, instrument: string) {
  model.rules.set(instrument, randomRules(random))
  await orders.configure(instrument, rulesOf(instrument, model.rules.get(instrument)))
  const trades: Command[] = []
  while (!model.halted.has(instrument)) {
    const [bid, ask] = ['buy', 'sell'].map((side) => model.queue(instrument, side)[0])
    if (bid === undefined || ask === undefined || bid.price < ask.price) break
    const terms = {
      price: (bid.priority < ask.priority ? bid : ask).price,
      quantity: Math.min(remainingOf(bid), remainingOf(ask)),
    }
    const trade = { type: 'trade', instrument, tradeId: `m${random.uint32()}`, buyId: bid.id, sellId: ask.id, ...terms }
    assert.equal(model.run(trade), bid.id)
    trades.push(inText(trade) as Command)
  }
  await orders.execute(trades, { atomic: true })
}

/** Archives the finished orders, and has `remove` delete them from the archive. */
export async function removeArchived({ orders, model }: Trial, remove: () => void) {
  await orders.archiveNow()
  remove()
  for (const order of model.orders) order.isRemoved = !isOpen(order)
}
