/** A single order with its executions, and the ways to find one. */

import { useLayoutEffect } from 'preact/hooks'
import { api } from '../api.ts'
import { Badge, Card, Empty, Facts, Loaded, Table } from '../components/parts.tsx'
import { dateTime, integer } from '../format.ts'
import { link, useQuery } from '../hooks.ts'

type Amounts = Readonly<Record<'price' | 'quantity', string>>

interface Order
  extends Amounts,
    Readonly<Record<'clientOrderId' | 'user' | 'side' | 'state' | 'filled' | 'remaining', string>> {
  readonly id: number
  readonly createdAt: number
  readonly updatedAt: number
  readonly expiresAt: number
}

interface Execution extends Amounts {
  readonly sequence: number
  readonly executedAt: number
}

const pollMs = 2000
const listedMax = 10
const executionsMax = 100

interface Props {
  readonly instrument: string
  readonly id: string | undefined
}

export function OrderFinder({ instrument, id }: Props) {
  const open = (event: SubmitEvent): void => {
    event.preventDefault()
    const order = new FormData(event.currentTarget as HTMLFormElement).get('id') as string
    location.assign(link('orders', { instrument, order: order.trim() }))
  }
  return (
    <form class="row" key={id} onSubmit={open}>
      <input type="search" name="id" aria-label="Order id" placeholder="Order id" size={10} defaultValue={id} />
      <button type="submit">Open</button>
    </form>
  )
}

export function Order({ instrument, id }: Props) {
  // An order opens at the head of the page, far above the list that links to it.
  useLayoutEffect(() => {
    if (id !== undefined) scrollTo(0, 0)
  }, [id])
  return (
    <Card title={id === undefined ? 'Your newest open orders' : `Order ${id}`}>
      {id === undefined ? (
        <OpenOrders instrument={instrument} />
      ) : /^[1-9]\d{0,14}$/.test(id) ? (
        <Details path={`v1/instruments/${encodeURIComponent(instrument)}/orders/${id}`} />
      ) : (
        <p class="notice warn" role="alert">
          Order id is a whole number, such as 1041.
        </p>
      )}
    </Card>
  )
}

function OpenOrders({ instrument }: { instrument: string }) {
  const path = `v1/orders/open?${new URLSearchParams({ instrument, limit: `${listedMax}` })}`
  const query = useQuery(() => api<{ orders: Order[] }>(path), [path], pollMs)
  const rowOf = ({ id, side, price, remaining, createdAt }: Order) => [
    <a key="id" href={link('orders', { instrument, order: `${id}` })}>
      {id}
    </a>,
    ...[side, price, remaining],
    <time key="time">{dateTime(createdAt)}</time>,
  ]
  return (
    <Loaded query={query}>
      {({ orders }) =>
        orders.length === 0 ? (
          <p class="muted">You have none. Enter the id of an order to open it.</p>
        ) : (
          <Table
            label="Newest open orders"
            head={['Order', 'Side', 'Price', 'Remaining', 'Placed']}
            rows={orders.map(rowOf)}
            right={[2, 3, 4]}
          />
        )
      }
    </Loaded>
  )
}

function Details({ path }: { path: string }) {
  const load = () =>
    Promise.all([api<Order>(path), api<{ executions: Execution[] }>(`${path}/executions?limit=${executionsMax}`)])
  const query = useQuery(load, [path], pollMs)
  if (query.error?.status === 404) return <Empty>There is no such order that you may see.</Empty>
  return (
    <Loaded query={query}>
      {([order, { executions }]) => (
        <>
          <Facts
            items={{
              State: <Badge state={order.state} />,
              Side: order.side,
              Price: order.price,
              Quantity: order.quantity,
              Filled: order.filled,
              Remaining: order.remaining,
            }}
          />
          <Facts
            items={{
              User: order.user,
              'Client order id': order.clientOrderId,
              Placed: dateTime(order.createdAt),
              Changed: dateTime(order.updatedAt),
              Expires: order.expiresAt ? dateTime(order.expiresAt) : 'never',
            }}
          />
          {executions.length > 0 && (
            <Table
              label="Executions"
              head={['Execution', 'Price', 'Quantity', 'Time']}
              rows={executions.map((one) => [integer(one.sequence), one.price, one.quantity, dateTime(one.executedAt)])}
              right={[1, 2, 3]}
            />
          )}
          {executions.length === executionsMax && <p class="muted">These are the first {executionsMax} executions.</p>}
        </>
      )}
    </Loaded>
  )
}
