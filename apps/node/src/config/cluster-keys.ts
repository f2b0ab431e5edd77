/** The configuration of a cluster node. Without `cluster.coordinator`, a server ignores all of it. */

import { bytes, choice, count, day, duration, GiB, MiB, minute, type Setting, second, text } from '@orbitkv/base'
import { isLoopback } from '@orbitkv/redis/config'
import { keysOf } from './key.ts'
import type { ValueOf } from './keys.ts'

const namePattern = /^[A-Za-z0-9][\w.-]{0,127}$/
const nameRule = 'must be 1 to 128 letters, digits, dots, dashes or underscores'
const secretLengthMin = 16
const secretRule = `must have at least ${secretLengthMin} characters`

const settings = {
  'node.id': text({
    default: '',
    why: 'unique name of this node in its cluster; empty: the one that its directory records, or else the host name',
  }),
  'node.zone': text({ default: '', why: 'failure domain of this node; the replicas of a shard go to different zones' }),
  'cluster.coordinator': list(
    /^https?:\/\/([\w.-]+|\[[\da-f:]+\]):\d{1,5}$/i,
    'http://HOST:PORT or https://HOST:PORT',
    'etcd endpoints; setting them makes the server a cluster node',
  ),
  'cluster.name': text({ default: 'default', why: 'separates clusters that share a coordinator' }),
  'cluster.size': count({
    default: 3,
    min: 1,
    max: 10_000,
    why: 'nodes that must join before a new cluster starts serving',
  }),
  'cluster.replicas': count({
    default: 3,
    min: 1,
    max: 7,
    why: 'copies of each shard in a new cluster; at most cluster.size',
  }),
  'cluster.shards': count({
    default: 0,
    min: 0,
    max: 4096,
    why: 'shards of a new cluster; 0: one for each worker, or with more than 8 nodes three for each, as far as 1024 allow',
  }),
  'cluster.host': text({
    default: '127.0.0.1',
    why: 'address of the peer listener; a non-loopback address requires cluster.secret or TLS',
  }),
  'cluster.port': count({
    default: 7390,
    min: 0,
    max: 65_535,
    why: 'port of the peer listener; further workers use the following ports; 0: any free ports',
  }),
  'cluster.advertise': text({
    default: '',
    why: 'host at which peers and clients reach this node; empty: cluster.host',
  }),
  'cluster.peers': list(
    /^([^\s:]+|\[[\da-f:]+\]):\d{1,5}$/i,
    'HOST:PORT',
    'peer addresses of other nodes, contacted before a new cluster is created and by orbit cluster recover',
  ),
  'region.primary': list(
    /^([^\s:]+|\[[\da-f:]+\]):\d{1,5}$/i,
    'HOST:PORT',
    'peer addresses of another cluster; a new cluster becomes its read-only standby',
  ),
  'cluster.secret': text({ default: '', why: 'shared secret that authenticates nodes and administrators' }),
  'cluster.previous_secret': text({ default: '', why: 'a second valid secret, while cluster.secret is being rotated' }),
  'cluster.tls_cert_file': text({ default: '', why: 'certificate for mutual TLS between peers (PEM)' }),
  'cluster.tls_key_file': text({ default: '', why: 'private key of the peer certificate (PEM)' }),
  'cluster.tls_ca_cert_file': text({ default: '', why: 'CA bundle that signs peer certificates (PEM)' }),
  'cluster.coordinator_user': text({ default: '', why: 'etcd user' }),
  'cluster.coordinator_password': text({ default: '', why: 'password of the etcd user' }),
  'cluster.coordinator_cert_file': text({ default: '', why: 'client certificate for etcd (PEM)' }),
  'cluster.coordinator_key_file': text({ default: '', why: 'private key of the etcd client certificate (PEM)' }),
  'cluster.coordinator_ca_cert_file': text({ default: '', why: "CA bundle that signs etcd's certificate (PEM)" }),
  'cluster.election_timeout': duration({
    default: 2 * second,
    min: 200,
    max: minute,
    why: 'how long a leader may be silent before it is replaced; the same on every node',
  }),
  'cluster.stuck_timeout': duration({
    default: 30 * second,
    min: second,
    max: day,
    why: 'how long work that makes progress may block a worker before it loses its shards; a node exits if one of several workers blocks for this plus the time limit of scripts',
  }),
  'cluster.read_leases': choice({
    default: 'auto',
    choices: ['auto', 'on', 'off'],
    why: 'leaders answer strong reads without a round trip, assuming bounded clock drift; auto: on, unless the cluster was created at version 1',
  }),
  'cluster.clock_offset_max': duration({
    default: 5 * second,
    min: second,
    max: day,
    why: "how far a node's clock may be from the cluster's before the node stops leading and ignores it",
  }),
  'cluster.join_timeout': duration({
    default: 5 * minute,
    min: second,
    max: day,
    why: 'how long a starting node waits for the coordinator',
  }),
  'cluster.replace_after': duration({
    default: minute,
    min: second,
    max: 30 * day,
    why: 'how long a node may be down before its replicas are rebuilt elsewhere',
  }),
  'cluster.move_bytes_per_second': bytes({
    default: 64 * MiB,
    min: MiB,
    max: 100 * GiB,
    why: 'rate at which a node sends existing data to new replicas',
  }),
  'cluster.split_operations_per_second': count({
    default: 0,
    min: 0,
    max: 100_000_000,
    why: 'load above which a shard splits; 0: never',
  }),
  'cluster.split_bytes': bytes({
    default: 0,
    min: 0,
    max: 2 ** 53 - 1,
    why: 'live data above which a shard splits; 0: never',
  }),
}

export const clusterKeys = keysOf('', settings).map((key) => ({ ...key, isSecret: /secret|password/.test(key.path) }))

/** Each key on the left requires the one on the right. */
const dependencies = [
  ['previous_secret', 'secret'],
  ['tls_cert_file', 'tls_key_file'],
  ['tls_key_file', 'tls_ca_cert_file'],
  ['tls_ca_cert_file', 'tls_cert_file'],
  ['coordinator_cert_file', 'coordinator_key_file'],
  ['coordinator_key_file', 'coordinator_cert_file'],
  ['coordinator_cert_file', 'coordinator_ca_cert_file'],
  ['coordinator_password', 'coordinator_user'],
] as const

type ClusterName = keyof { [Path in keyof typeof settings as Path extends `cluster.${infer Name}` ? Name : never]: 0 }

const portKeys = [
  'cluster.port',
  'server.worker_port',
  'redis.port',
  'redis.tls_port',
  'http.port',
  'etcd.port',
] as const

export function clusterFaults(valueOf: ValueOf): { path: string; fault: string }[] {
  const value = <const Name extends ClusterName>(name: Name) => valueOf(`cluster.${name}` as const)
  if (value('coordinator') === '') {
    return valueOf('region.primary') === '' ? [] : [{ path: 'region.primary', fault: 'needs cluster.coordinator' }]
  }
  const nodeId = valueOf('node.id')
  const advertised = value('advertise') || value('host')
  const isOpen = !isLoopback(value('host')) && value('secret') === '' && value('tls_cert_file') === ''
  const rules: (readonly [isBroken: boolean, path: string, fault: string])[] = [
    [nodeId !== '' && !namePattern.test(nodeId), 'node.id', nameRule],
    [!/^[\w.-]{0,128}$/.test(valueOf('node.zone')), 'node.zone', nameRule],
    [!namePattern.test(value('name')), 'cluster.name', nameRule],
    [isOpen, 'cluster.host', 'is not a loopback address, so it needs cluster.secret or cluster.tls_cert_file'],
    [
      valueOf('redis.tls_only') && !isLoopback(value('host')) && value('tls_cert_file') === '',
      'cluster.tls_cert_file',
      'must be set, since redis.tls_only is set and the peer port would carry data in clear text',
    ],
    ...(['secret', 'previous_secret'] as const).map(
      (key) => [value(key) !== '' && value(key).length < secretLengthMin, `cluster.${key}`, secretRule] as const,
    ),
    [
      ['0.0.0.0', '::'].includes(advertised) || !/^([\w.-]+|[\da-f]*(:[\da-f]*){2,})$/i.test(advertised),
      'cluster.advertise',
      'must be the host name or IP address, without a port, at which other nodes reach this one',
    ],
    [valueOf('persistence.backend') === 'memory', 'persistence.backend', 'must be durable on a cluster node'],
    [valueOf('server.shards') > 1, 'server.shards', 'does not apply to a cluster node; set cluster.shards'],
    ...dependencies.map(
      ([key, needed]) =>
        [value(key) !== '' && value(needed) === '', `cluster.${key}`, `needs cluster.${needed}`] as const,
    ),
  ]
  const broken = rules.filter(([isBroken]) => isBroken).map(([, path, fault]) => ({ path, fault }))
  return [...broken, ...workerPortFaults(valueOf)]
}

/**
 * Checks that the workers' port ranges are valid and include no other configured port.
 * Each worker needs a peer port and a Redis port. The Redis ports follow the peer ports unless `server.worker_port` is set.
 */
function workerPortFaults(valueOf: ValueOf): { path: string; fault: string }[] {
  const workers = valueOf('server.workers')
  const ranges = [
    ['cluster.port', valueOf('server.worker_port') === 0 ? 2 * workers : workers],
    ['server.worker_port', workers],
  ] as const
  return ranges.flatMap(([path, length]) => {
    const first = valueOf(path)
    const last = first + length - 1
    const taken = portKeys.find((key) => key !== path && first <= valueOf(key) && valueOf(key) <= last)
    const problem = last > 65_535 ? 'but the last port is 65535' : taken && `which include ${taken}`
    if (first === 0 || problem === undefined) return []
    return {
      path,
      fault: `gives ${workers === 1 ? 'the worker' : `${workers} workers`} the ports ${first} to ${last}, ${problem}`,
    }
  })
}

/** A setting that accepts a list or comma-separated text, and yields comma-separated text. */
function list(pattern: RegExp, form: string, why: string): Setting<string> {
  return {
    kind: 'text',
    default: '',
    why,
    parse(raw) {
      const items: unknown = typeof raw === 'string' ? raw.split(',').filter((item) => item.trim() !== '') : raw
      if (!Array.isArray(items) || !items.every((item) => typeof item === 'string' && pattern.test(item.trim()))) {
        return { fault: `must be ${form}, or several separated by commas` }
      }
      return { value: items.map((item: string) => item.trim()).join(',') }
    },
  }
}
