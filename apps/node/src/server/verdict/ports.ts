/** Finds why the listeners of a valid configuration could not all be opened. */

import { hasCode } from '@orbitkv/base'
import { realNetwork } from '@orbitkv/runtime'
import type { Configuration } from '../../config/load.ts'
import { cliErrors } from '../../errors.ts'
import type { Port } from '../listener.ts'
import type { Refusal } from './verdict.ts'

const portMax = 65_535
const alwaysPresent = ['127.0.0.1', '0.0.0.0', 'localhost']
const severalHosts = /[\s,]/

/** What is wrong on any machine. */
export function listenerRefusals(config: Configuration, ports: readonly Port[]): Refusal[] {
  const needed = ports.filter(({ isOptional }) => !isOptional)
  const found = hostRefusal(needed) ?? portRefusal(needed.filter(({ port }) => port > 0)) ?? tlsRefusal(config)
  return found === undefined ? [] : [{ ...found, cause: 'settings' }]
}

/** Tries each address of this machine. Unless `heldPorts` is given, it tries them with a port that the system picks. */
export async function addressRefusals(
  ports: readonly Port[],
  heldPorts: readonly number[] | undefined,
): Promise<Refusal[]> {
  const tried = new Set(alwaysPresent.map((host) => `${host} 0`))
  for (const { key, hostKey, host, port: wanted, isOptional } of ports) {
    const port = heldPorts === undefined || heldPorts.includes(wanted) ? 0 : wanted
    if (isOptional || severalHosts.test(host) || port > portMax || tried.has(`${host} ${port}`)) continue
    tried.add(`${host} ${port}`)
    try {
      await (await realNetwork.listen({ host, port }, (connection) => connection.destroy())).close()
    } catch (error) {
      return [
        { key: hasCode(error, 'network.address_in_use') ? key : hostKey, error: error as Error, cause: 'address' },
      ]
    }
  }
  return []
}

type Found = Omit<Refusal, 'cause'> | undefined

function hostRefusal(ports: readonly Port[]): Found {
  const key = ports.find(({ host }) => severalHosts.test(host))?.hostKey
  return key && { key, error: new Error(`${key} takes one address; use 0.0.0.0 or :: to listen on all`) }
}

function portRefusal(ports: readonly Port[]): Found {
  const nameOf = ({ listener, key, name }: Port): string => (listener === 'redisWorker' ? `the port of ${name}` : key)
  for (const [index, one] of ports.entries()) {
    const { key, host, port } = one
    if (port > portMax)
      return { key, error: new Error(`${nameOf(one)} would be ${port}, but the last port is ${portMax}`) }
    const other = ports.slice(0, index).find((earlier) => earlier.port === port && sharesAddress(earlier.host, host))
    if (other === undefined) continue
    return { key, error: new Error(`${nameOf(other)} and ${nameOf(one)} both use port ${port}; change one of them`) }
  }
  return undefined
}

function sharesAddress(one: string, other: string): boolean {
  const covers = (wide: string, host: string): boolean =>
    wide === '::' || (wide === '0.0.0.0' && !host.includes(':')) || (wide === 'localhost' && host === '127.0.0.1')
  return one === other || covers(one, other) || covers(other, one)
}

function tlsRefusal({ get }: Configuration): Found {
  const word = get('redis.tls_auth_clients')
  if (get('http.port') >= 0 && get('http.tls') && word !== 'no' && get('redis.tls_ca_cert_file') === '')
    return { key: 'http.tls', error: cliErrors.tls_authorities({ word }) }
  const servesOrders = get('orders.file') !== '' && get('orders.port') >= 0
  if (servesOrders && get('orders.tls') && (get('redis.tls_cert_file') === '' || get('redis.tls_key_file') === ''))
    return { key: 'orders.tls', error: new Error('orders.tls needs redis.tls_cert_file and redis.tls_key_file') }
  return undefined
}
