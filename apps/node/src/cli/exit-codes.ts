/**
 * The exit codes of `orbit` and the errors that map to them. The program, its help and docs/operating/command-line.md
 * all use this table. A code never changes its meaning.
 */

export interface ExitCode {
  readonly code: number
  readonly name: string
  readonly means: string
  /** The error codes (`cli.not_found`) or whole areas (`disk`) that map to this exit code. */
  readonly errors: readonly string[]
}

export const exitCodes = {
  ok: { code: 0, name: 'ok', means: 'Done.', errors: [] },
  notFound: { code: 1, name: 'not found', means: '`get`: the key has no value.', errors: ['cli.not_found'] },
  usage: {
    code: 2,
    name: 'usage',
    means: 'Invalid command line; nothing was changed.',
    errors: [
      'cli',
      'etcd.bad_source',
      'node.missing_argument',
      'replay.choose_instrument',
      'actors.bad_argument',
      'client.bad_argument',
    ],
  },
  config: {
    code: 3,
    name: 'configuration',
    means: 'Invalid configuration; nothing was changed. `orbit config check` lists every error.',
    errors: [
      'config',
      'backup.bad_key',
      'cli.no_config_file',
      'cli.config_syntax',
      'cli.config_faults',
      'cli.no_node',
      'cli.tls_file',
      'cli.tls_clients',
      'cli.users_file',
      'cli.users_file_lost',
      'cli.unwritable_setting',
      'access',
      'actors.bad_module',
      'actors.bad_definition',
      'coordinator.denied',
      'coordinator.wrong_cluster',
      'node.needs_coordinator',
      'node.unreadable_file',
      'network.tls_unusable',
      'redis.not_loopback',
      'http.not_loopback',
      'orders.bad_config',
      'orders.scale_changed',
      'orders.package_missing',
    ],
  },
  store: {
    code: 4,
    name: 'store',
    means: 'The store, the disk or a server returned an error.',
    errors: [
      'etcd',
      'disk',
      'engine',
      'lsm',
      'tier',
      'store',
      'open',
      'convert',
      'cluster',
      'actors',
      'http',
      'node',
      'region',
      'replication',
      'orders',
      'records',
      'replay.no_orders',
      'server',
      'backup',
      'objects',
      'cli.server_error',
      'cli.server_password',
      'cli.collection',
      'cli.no_store',
      'cli.folder_in_use',
      'cli.memory_backend',
      'cli.not_sharded',
      'cli.open_transactions',
      'cli.seed_only',
      'cli.shards_fixed',
      'cli.too_few_shards',
      'cli.bad_shards_file',
    ],
  },
  damage: {
    code: 5,
    name: 'damage',
    means: 'Damaged data was found.',
    errors: [
      'engine.corrupt',
      'replication.bad_state_file',
      'objects.corrupt',
      'backup.damaged',
      'backup.missing',
      'backup.log_gap',
      'cli.damage_found',
      'cli.backup_damaged',
      'cli.restored_damaged',
    ],
  },
  network: {
    code: 6,
    name: 'network',
    means: 'The server cannot be reached, or the port cannot be listened on.',
    errors: [
      'etcd.source_failed',
      'cli.nodes_silent',
      'network',
      'routing',
      'client',
      'coordinator',
      'peer',
      'objects.unreachable',
      'objects.overloaded',
      'objects.server_failed',
      'objects.truncated',
      'redis',
      'cli.no_server',
      'cli.not_trusted',
      'cli.certificate_wanted',
      'cli.server_silent',
      'cli.server_left',
      'cli.not_redis',
    ],
  },
  input: {
    code: 7,
    name: 'input',
    means: 'Invalid input, or a file or source could not be read or written (`import`, `export`, `plan`).',
    errors: [
      'etcd.bad_snapshot',
      'etcd.entry_too_large',
      'simulation',
      'replay',
      'cli.bad_record',
      'cli.bad_entry',
      'cli.not_that_source',
      'cli.source_in_use',
      'cli.source_failed',
      'cli.no_such_database',
      'cli.source_answer',
      'cli.source_password',
      'cli.source_cluster',
      'cli.source_emptied',
      'cli.source_still_written',
      'cli.target_not_empty',
      'cli.file_missing',
      'cli.file_exists',
      'cli.bundle_exists',
      'cli.file_changed',
      'cli.file_failed',
      'cli.not_utf8_file',
      'cli.import_options_changed',
      'cli.plan_faults',
      'cli.plan_syntax',
      'cli.plan_exists',
      'cli.plan_unfinished',
    ],
  },
  internal: {
    code: 70,
    name: 'internal',
    means: 'A bug in OrbitKV; please report it.',
    errors: ['base', 'chart', 'cli.internal', 'cli.worker_died', 'cli.worker_stuck'],
  },
  interrupted: { code: 130, name: 'interrupted', means: 'Stopped by Ctrl-C (SIGINT).', errors: ['cli.interrupted'] },
  outputClosed: {
    code: 141,
    name: 'output closed',
    means: 'The output pipe was closed (`orbit scan | head`), as with SIGPIPE.',
    errors: ['cli.output_closed'],
  },
  terminated: {
    code: 143,
    name: 'terminated',
    means: 'Stopped by SIGTERM or a terminal hangup.',
    errors: ['cli.terminated'],
  },
} as const satisfies Record<string, ExitCode>

export type ExitName = keyof typeof exitCodes

const byError = new Map<string, number>(
  Object.values<ExitCode>(exitCodes).flatMap(({ code, errors }) => errors.map((error) => [error, code] as const)),
)

/** The exit code for an error code, falling back to that of its area and then to `internal`. */
export function exitCodeOf(errorCode: string | undefined): number {
  if (errorCode === undefined) return exitCodes.internal.code
  return byError.get(errorCode) ?? byError.get(errorCode.split('.', 1)[0]) ?? exitCodes.internal.code
}
