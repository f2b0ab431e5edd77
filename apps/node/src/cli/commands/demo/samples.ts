/** The demo's sample data that is written once: Redis collections, etcd keys, a typed keyspace and the runs of actors. */

import { hour, second } from '@orbitkv/base'
import { tuple } from '@orbitkv/codecs'
import type { Clock } from '@orbitkv/runtime'
import { ServerLink } from '@orbitkv/transfer/targets'
import { connect } from 'orbitkv/client'

const commands = [
  'HSET account:ada name Ada city London plan team',
  'RPUSH account:ada:viewed product:0007 product:0112 product:0031',
  'ZADD catalog:best-sellers 412 product:0007 268 product:0031 95 product:0112',
  'SADD catalog:materials oak steel linen copper glass',
  'XADD deliveries * order 1041 state packed',
  'XADD deliveries * order 1041 state shipped',
]

const etcdEntries = {
  '/config/checkout/currency': 'EUR',
  '/services/checkout/1': '{"address":"10.0.0.11:8443","zone":"a"}',
  '/services/checkout/2': '{"address":"10.0.1.12:8443","zone":"b"}',
}

const issueCount = 321
const organizations = ['acme', 'globex', 'initech']
const faults = ['is slow', 'shows a wrong total', 'loses its filter', 'fails offline', 'ignores the time zone']
const features = ['Search', 'Checkout', 'The invoice', 'The dashboard', 'Export', 'The calendar', 'The cart']
const addresses = ['12 Mill Lane, Leeds', '4 Rue Neuve, Lille', '', '9 Kade, Delft', '31 Hafenweg, Kiel']

const requestMsMax = 30 * second

export async function seedCollections(url: string, clock: Clock): Promise<void> {
  const link = await ServerLink.connect(url, clock)
  await Promise.all(commands.map((command) => link.ask(...command.split(' ')))).finally(() => link.close())
}

export async function seedApplication(url: string, clock: Clock): Promise<void> {
  const client = await connect(url, { timeout: requestMsMax })
  try {
    const issues = client.keyspace('issues', {
      key: tuple<[organization: string, number: number]>(),
      indexes: {
        byStatus: { fields: ['status', 'updatedAt'] },
        bySlug: { fields: ['slug'], unique: true },
        byLabel: { fields: ['labels'], multiEntry: true },
      },
    })
    const batch = issues.batch()
    for (let at = 0; at < issueCount; at++) {
      const [organization, number] = [organizations[at % 3], 1 + Math.floor(at / 3)]
      batch.put([organization, number], {
        title: `${features[at % features.length]} ${faults[at % faults.length]}`,
        status: at % 4 === 0 ? 'closed' : 'open',
        updatedAt: new Date(Math.floor(clock.now()) - ((at * 37) % 500) * hour),
        labels: new Set(at % 5 === 0 ? ['bug', 'urgent'] : ['bug']),
        slug: `${organization}-${number}`,
      })
    }
    await batch.commit()
    const call = (id: number, method: string, ...args: string[]): Promise<unknown> =>
      client.api.call({ method: 'POST', path: `/v1/actors/shipment/${1041 + id}/${method}`, body: { args } })
    await Promise.all(addresses.map((address, id) => call(id, 'send', address)))
    await call(0, 'arrive')
  } finally {
    await client.close()
  }
}

export async function seedEtcd(url: string): Promise<void> {
  const success = Object.entries(etcdEntries).map(([key, value]) => ({
    request_put: { key: btoa(key), value: btoa(value) },
  }))
  const request = { method: 'POST', body: JSON.stringify({ success }), signal: AbortSignal.timeout(requestMsMax) }
  await (await fetch(`${url}/v3/kv/txn`, request)).arrayBuffer()
}
