/** The depth of an order book. Tables show the server's decimal strings; only the drawing uses floating point. */

import { api } from '../api.ts'
import { Chart } from '../components/chart.tsx'
import { Bar, Card, Empty, Loaded, Stats, Table, Tabs } from '../components/parts.tsx'
import { count, type Format, integer } from '../format.ts'
import { link, type Params, useQuery } from '../hooks.ts'
import { Order, OrderFinder } from './order.tsx'

interface Level {
  readonly price: string
  readonly quantity: string
  readonly orders: number
}

interface Instrument {
  readonly name: string
  readonly openOrders: number
}

/** Best price first. */
type Depth = Readonly<Record<'bids' | 'asks', readonly Level[]>> & { readonly sequence: number }

const pollMs = 1000
const chartLevels = 50
const tableLevels = 10
const colors = { bids: '#0d9c8a', asks: '#e0527a' }
const price: Format = (value) => String(Number(value?.toPrecision(12)))

export function Orders({ params }: { params: Params }) {
  const query = useQuery(() => api<{ instruments: Instrument[] }>('v1/instruments'), [], 2 * pollMs)
  return (
    <Loaded
      query={query}
      absent={
        <>
          This server has no order books. Start it with <code>--orders FILE</code>.
        </>
      }
    >
      {({ instruments }) => {
        const instrument = instruments.find(({ name }) => name === params.instrument) ?? instruments[0]
        if (instrument === undefined) return <Empty>There are no instruments that you may see.</Empty>
        return (
          <>
            <div class="row wrap spread">
              <Tabs
                label="Instruments"
                names={instruments.map(({ name }) => name)}
                current={instrument.name}
                href={(name) => link('orders', { instrument: name })}
              />
              <OrderFinder instrument={instrument.name} id={params.order} />
            </div>
            {params.order !== undefined && <Order instrument={instrument.name} id={params.order} />}
            <Book {...instrument} />
            {params.order === undefined && <Order instrument={instrument.name} id={undefined} />}
          </>
        )
      }}
    </Loaded>
  )
}

function Book({ name, openOrders }: Instrument) {
  const query = useQuery(
    () => api<Depth>(`v1/instruments/${encodeURIComponent(name)}/depth?levels=${chartLevels}`).then(alignDecimals),
    [name],
    pollMs,
  )
  return (
    <Loaded query={query}>
      {(depth) => (
        <>
          <Stats
            items={{
              'Best bid': depth.bids[0]?.price ?? '–',
              'Best ask': depth.asks[0]?.price ?? '–',
              Spread: spreadOf(depth),
              'Open orders': integer(openOrders),
              Events: integer(depth.sequence),
            }}
          />
          {depth.bids.length + depth.asks.length === 0 ? <Empty>The book is empty.</Empty> : <DepthChart {...depth} />}
          <div class="columns">
            <Side title="Bids" side="bids" depth={depth} />
            <Side title="Asks" side="asks" depth={depth} />
          </div>
        </>
      )}
    </Loaded>
  )
}

function DepthChart({ bids, asks }: Depth) {
  const points = [
    ...cumulative(bids)
      .reverse()
      .map((level) => ({ ...level, side: 'bids' })),
    ...cumulative(asks).map((level) => ({ ...level, side: 'asks' })),
  ].sort((a, b) => a.price - b.price)
  const values = (side: string) => points.map((point) => (point.side === side ? point.total : undefined))
  return (
    <Chart
      title="Depth: total quantity by price"
      x={points.map((point) => point.price)}
      series={[
        { label: 'bids', values: values('bids'), color: colors.bids, step: 'before' },
        { label: 'asks', values: values('asks'), color: colors.asks, step: 'after' },
      ]}
      format={count}
      formatX={price}
      height={190}
    />
  )
}

function Side({ title, side, depth }: { title: string; side: 'bids' | 'asks'; depth: Depth }) {
  const top = (levels: readonly Level[]) => levels.slice(0, tableLevels)
  const largest = Math.max(...[...top(depth.bids), ...top(depth.asks)].map(({ quantity }) => Number(quantity)))
  const rows = top(depth[side]).map(({ price, quantity, orders }) => [
    price,
    quantity,
    integer(orders),
    <Bar key="bar" parts={[{ ratio: Number(quantity) / largest, color: colors[side] }]} />,
  ])
  return (
    <Card title={title}>
      <Table label={title} head={['Price', 'Quantity', 'Orders', '']} rows={rows} right={[0, 1, 2]} />
    </Card>
  )
}

/** The server drops trailing zeros, which would misalign a column. */
function alignDecimals(depth: Depth): Depth {
  const align = (name: 'price' | 'quantity') => {
    const decimals = Math.max(0, ...[...depth.bids, ...depth.asks].map((level) => decimalsOf(level[name])))
    return (text: string): string => {
      const [whole, fraction = ''] = text.split('.')
      return decimals === 0 ? text : `${whole}.${fraction.padEnd(decimals, '0')}`
    }
  }
  const [price, quantity] = [align('price'), align('quantity')]
  const aligned = (level: Level): Level => ({ ...level, price: price(level.price), quantity: quantity(level.quantity) })
  return { ...depth, bids: depth.bids.map(aligned), asks: depth.asks.map(aligned) }
}

function decimalsOf(text: string): number {
  return text.split('.')[1]?.length ?? 0
}

function cumulative(levels: readonly Level[]): { price: number; total: number }[] {
  let total = 0
  return levels.map((level) => {
    total += Number(level.quantity)
    return { price: Number(level.price), total }
  })
}

function spreadOf({ bids: [bid], asks: [ask] }: Depth): string {
  if (bid === undefined || ask === undefined) return '–'
  return (Number(ask.price) - Number(bid.price)).toFixed(decimalsOf(bid.price))
}
