/** Flags that several commands share. */

import type { Flag } from './args/command.ts'
import type { Arguments } from './args/parse.ts'
import { clusterServeFlags } from './commands/cluster/flags.ts'
import { actorsFlags, etcdFlags, ordersFlags } from './commands/serve/flags.ts'

export const commonFlags: readonly Flag[] = [
  {
    name: 'config',
    kind: 'text',
    value: 'FILE',
    default: 'orbit.toml, if it exists',
    env: 'ORBIT_CONFIG',
    completes: 'file',
    help: 'The configuration file.',
  },
  {
    name: 'json',
    kind: 'switch',
    help: 'Print results and errors as JSON; see docs/operating/json.md.',
  },
  { name: 'help', kind: 'switch', help: 'Show this help (-h).' },
]

export const dataFlag: Flag = {
  name: 'data',
  kind: 'text',
  value: 'DIR',
  default: './data',
  configKey: 'persistence.mmap.data_dir',
  completes: 'folder',
  help: 'The data directory.',
}

export const urlFlag: Flag = {
  name: 'url',
  kind: 'text',
  value: 'URL',
  env: 'ORBIT_URL',
  help: 'Use a running server instead of a directory: redis://[USER@]HOST:PORT, or rediss:// for TLS. The password is read from ORBIT_REDIS_PASSWORD.',
}

/** Finds a command's server: --url, or else the URL of the command's protocol among those in ORBIT_URL. */
export function urlOf(args: Arguments, scheme: 'redis' | 'http'): string | undefined {
  const given = args.text('url')
  return args.typed('url') ? given : given?.split(/,\s*(?=\w+:\/\/)/).find((url) => url.startsWith(scheme))
}

export const keyspaceFlag: Flag = {
  name: 'keyspace',
  kind: 'text',
  value: 'NAME',
  help: 'Use a typed keyspace, with readable keys and values; --hex and --base64 give its encoded bytes. With it, --url is the http:// URL of a server.',
}

/** The HTTP API of the first node that `orbit cluster dev` starts. */
export const defaultUrl = 'http://127.0.0.1:7479'

export const apiUrlFlag: Flag = {
  ...urlFlag,
  default: defaultUrl,
  help: 'The HTTP API of any node: http://[USER@]HOST:PORT, or https://.',
}

/** The flags of every command that reads or writes a store. */
export const targetFlags: readonly Flag[] = [dataFlag, urlFlag]

export const encodingFlags: readonly Flag[] = [
  { name: 'hex', kind: 'switch', help: 'Keys and values are hexadecimal, in arguments and in the output.' },
  { name: 'base64', kind: 'switch', help: 'Keys and values are base64, in arguments and in the output.' },
]

export const durabilityFlag: Flag = {
  name: 'durability',
  kind: 'choice',
  value: 'LEVEL',
  choices: ['always', 'interval', 'none'],
  default: 'always',
  configKey: 'persistence.mmap.sync_mode',
  help: 'When writes are synced to disk: before they are acknowledged (always), within 100 ms (interval), or when the operating system decides (none).',
}

export const compressionFlag: Flag = {
  name: 'compression',
  kind: 'choice',
  value: 'NAME',
  choices: ['none', 'zstd'],
  default: 'none',
  configKey: 'store.compression',
  help: 'Compression of the files that compaction writes. Existing files change when they are next compacted.',
}

export const backendFlag: Flag = {
  name: 'backend',
  kind: 'choice',
  value: 'NAME',
  choices: ['mmap', 'lsm_tree', 'rocksdb', 'btree', 'memory'],
  default: 'mmap',
  configKey: 'persistence.backend',
  help: 'The storage engine: mmap indexes every key in RAM, the others keep keys on disk, memory is lost on exit.',
}

export const rangeFlags: readonly Flag[] = [
  {
    name: 'prefix',
    kind: 'text',
    value: 'TEXT',
    help: 'Only keys with this prefix. Cannot be combined with the four bounds.',
  },
  { name: 'gte', kind: 'text', value: 'KEY', help: 'Only keys greater than or equal to this one.' },
  { name: 'gt', kind: 'text', value: 'KEY', help: 'Only keys greater than this one.' },
  { name: 'lt', kind: 'text', value: 'KEY', help: 'Only keys less than this one.' },
  { name: 'lte', kind: 'text', value: 'KEY', help: 'Only keys less than or equal to this one.' },
]

export const serveFlags: readonly Flag[] = [
  dataFlag,
  {
    name: 'redis-port',
    kind: 'count',
    value: 'PORT',
    default: '7379',
    configKey: 'redis.port',
    help: 'Port of the Redis protocol; 0 picks a free one.',
  },
  {
    name: 'redis-host',
    kind: 'text',
    value: 'HOST',
    default: '127.0.0.1',
    configKey: 'redis.host',
    help: 'Address to listen on. A non-loopback address requires redis.requirepass or redis.acl_file.',
  },
  {
    name: 'tls-port',
    kind: 'count',
    value: 'PORT',
    configKey: 'redis.tls_port',
    help: 'TLS port, in addition to the plain one.',
  },
  {
    name: 'tls-cert',
    kind: 'text',
    value: 'FILE',
    configKey: 'redis.tls_cert_file',
    completes: 'file',
    help: 'Server certificate chain (PEM); reloaded when it changes.',
  },
  {
    name: 'tls-key',
    kind: 'text',
    value: 'FILE',
    configKey: 'redis.tls_key_file',
    completes: 'file',
    help: 'Private key of the server certificate (PEM).',
  },
  {
    name: 'tls-ca',
    kind: 'text',
    value: 'FILE',
    configKey: 'redis.tls_ca_cert_file',
    completes: 'file',
    help: 'Client CA bundle (PEM).',
  },
  {
    name: 'tls-auth-clients',
    kind: 'choice',
    value: 'WHEN',
    choices: ['yes', 'optional', 'no'],
    default: 'yes',
    configKey: 'redis.tls_auth_clients',
    help: 'Whether TLS clients need a certificate; optional verifies one if it is sent.',
  },
  {
    name: 'acl-file',
    kind: 'text',
    value: 'FILE',
    configKey: 'redis.acl_file',
    completes: 'file',
    help: 'Redis ACL file with the users.',
  },
  {
    name: 'workers',
    kind: 'count',
    value: 'N',
    default: '1',
    configKey: 'server.workers',
    help: 'Number of worker threads. Each has its own shards and port, and also serves the shared port.',
  },
  {
    name: 'shards',
    kind: 'count',
    value: 'N',
    default: 'one per worker',
    configKey: 'server.shards',
    help: 'Number of shards of a new data directory. It is fixed, and limits the workers.',
  },
  {
    name: 'http-port',
    kind: 'text',
    value: 'PORT',
    configKey: 'http.port',
    help: 'Serve the HTTP API on this port; 0 picks a free one.',
  },
  {
    name: 'metrics-port',
    kind: 'text',
    value: 'PORT',
    default: '9090',
    configKey: 'monitoring.metrics_endpoint',
    help: 'Port of /metrics for Prometheus, or HOST:PORT; 0 picks a free one.',
  },
  durabilityFlag,
  compressionFlag,
  backendFlag,
  {
    name: 'drain-timeout',
    kind: 'duration',
    value: 'TIME',
    default: '10s',
    configKey: 'server.drain_timeout',
    help: 'How long shutdown waits for running requests.',
  },
  {
    name: 'log-format',
    kind: 'choice',
    value: 'FORMAT',
    choices: ['human', 'json'],
    default: 'human',
    configKey: 'log.format',
    help: 'Format of the log on standard error: text, or one JSON document per line.',
  },
  {
    name: 'log-level',
    kind: 'choice',
    value: 'LEVEL',
    choices: ['debug', 'info', 'warn', 'error'],
    default: 'info',
    configKey: 'log.level',
    help: 'The least important lines that are logged.',
  },
  ...actorsFlags,
  ...etcdFlags,
  ...ordersFlags,
  ...clusterServeFlags,
]
