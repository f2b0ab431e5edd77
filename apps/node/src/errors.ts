/** Errors of the command line. exit-codes.ts maps them to exit codes. */

import { defineErrors } from '@orbitkv/base'
import { cliErrors as transferErrors } from '@orbitkv/transfer/basics'

export const cliErrors = defineErrors('cli', {
  // The command line
  unknown_command: { retry: 'no', text: 'unknown command {command}; {hint}' },
  unknown_flag: { retry: 'no', text: '{command} has no flag {flag}; {hint}' },
  flag_needs_value: { retry: 'no', text: '{flag} needs a value ({value}); see `orbit help {command}`' },
  flag_takes_no_value: { retry: 'no', text: '{flag} takes no value; write just {flag}' },
  flag_twice: { retry: 'no', text: '{flag} is given twice; keep one' },
  flag_needs_flag: { retry: 'no', text: '{flag} requires {other}; give both or neither' },
  missing_argument: { retry: 'no', text: '{command} needs {argument}; see `orbit help {command}`' },
  extra_argument: {
    retry: 'no',
    text: 'unexpected argument {given} for {command}; quote arguments that contain spaces',
  },
  input_too_large: { retry: 'no', text: 'the value on standard input exceeds {bytesMax} bytes; split it' },
  folder_not_empty: { retry: 'no', text: '{path} is not empty; the benchmark needs a new directory' },
  flag_not_here: { retry: 'no', text: '{flag} does not apply to {what}; omit it' },
  tracing_missing: {
    retry: 'no',
    text: 'tracing cannot load the OpenTelemetry packages ({reason}); install them: npm install {names} (add --global if OrbitKV is installed globally)',
  },
  resume_needs_file: { retry: 'no', text: '{flag} needs a file; standard input and output cannot be resumed' },
  // The configuration
  no_config_file: {
    retry: 'no',
    text: 'the configuration file {path} cannot be read ({reason}); check the file, --config and ORBIT_CONFIG',
  },
  config_syntax: { retry: 'no', text: '{path}:{line}:{column} is not TOML: {problem}; correct that line' },
  config_faults: { retry: 'no', text: '{faults}; `orbit config check` shows the whole configuration' },
  no_node: { retry: 'no', text: 'Node {version} is too old; use Node 22.18 or later' },
  tls_file: { retry: 'no', text: 'cannot read {path} for TLS ({reason}); it must be a readable PEM file' },
  tls_expired: { retry: 'no', text: 'the new TLS certificate expired on {time}; install a valid one' },
  users_file: { retry: 'no', text: 'cannot use the ACL file {path} ({reason}); restore or correct it' },
  unwritable_setting: {
    retry: 'no',
    text: '{setting} names {path}, which cannot be written ({reason}); correct the setting, or give this user write permission (under systemd, also ReadWritePaths=)',
  },
  users_differ: {
    retry: 'no',
    text: 'the configuration declares these users otherwise than the cluster has them: {users}; remove them from the ACL file or redis.requirepass, and the cluster keeps them as they are, or run ACL SAVE on release 0.10.0 and give every node that file',
  },
  users_revoked: {
    retry: 'no',
    text: 'the configuration would give back what a command took from these users: {users}; make that change in the ACL file or redis.requirepass too, or delete {record} to accept the configuration',
  },
  undeclared_login: {
    retry: 'no',
    text: '{setting} is not a loopback address, but the configuration requires no login; set redis.requirepass or redis.acl_file',
  },
  backups_off: {
    retry: 'no',
    text: 'this store was backed up to {target}, but backup.target is no longer set; set it again or, to do without backups, set it to "off", as in ORBIT_BACKUP_TARGET=off',
  },
  private_tmp: {
    retry: 'no',
    text: '{setting} names {path}, which systemd deletes at each stop (PrivateTmp=); move it',
  },
  store_elsewhere: {
    retry: 'no',
    text: 'there is no store in {path}, but {evidence}; {remedy}, or pass --new once to start empty',
  },
  target_unread: {
    retry: 'later',
    text: 'there is no store in {path}, and {target} may hold its backups, but cannot be read ({reason}); start again once it can, or pass --new once to start empty',
  },
  no_login: {
    retry: 'no',
    text: 'no user could log in, because this store has had a password or an ACL file, and no user is on; set redis.requirepass or redis.acl_file. To admit everybody, list "user default on nopass ~* &* +@all" in that file',
  },
  target_taken: {
    retry: 'no',
    text: '{target} holds the backups of another owner, so the new cluster could make none; set another backup.target, or pass --new once and then run the `orbit backup adopt` that a backup advises',
  },
  tls_clients: { retry: 'no', text: 'tls-auth-clients is {word}; it must be yes, optional or no' },
  tls_authorities: {
    retry: 'no',
    text: 'tls-auth-clients is {word}, which requires a client CA bundle; set tls-ca-cert-file',
  },
  // Stores and servers
  not_found: { retry: 'no', text: 'the key {key} has no value' },
  no_store: {
    retry: 'no',
    text: 'there is no store in {path}; name another directory with --data, or a server with --url',
  },
  store_required: {
    retry: 'no',
    text: 'there is no store in {path}, and {setting} is false; mount its volume, restore a backup, or run `orbit serve --new` once to start empty',
  },
  no_backup_target: {
    retry: 'no',
    text: 'no backup target is set; name it with {flag} TARGET, or set backup.target in orbit.toml',
  },
  no_retention: {
    retry: 'no',
    text: '{target} records no retention period, so nothing was deleted; add one, such as --keep 30d',
  },
  source_needed: {
    retry: 'no',
    text: 'the backup of shard {shards} has writes that its best copy lacks, so nothing was changed; add --restore {shards} to start from the backup, or --from-copy {shards} to give those writes up',
  },
  drops_history: {
    retry: 'no',
    text: '{path} has recorded how much history to keep, and a conversion would drop all of it; to accept that, add --drop-history',
  },
  bad_store_id: {
    retry: 'no',
    text: '{given} is not the id of a store, which has 32 hexadecimal digits; copy the id from the error that refused the backup',
  },
  bad_moment: {
    retry: 'no',
    text: '--at {given} is neither a revision nor a time; give a number, or a time with a time zone such as 2026-11-21T12:00:00Z',
  },
  backup_damaged: {
    retry: 'no',
    text: 'damaged or missing objects in {target}: {faults}; create a new backup with `orbit backup --full`. Damage in older backups is reported until they are pruned',
  },
  restored_damaged: {
    retry: 'no',
    text: 'the restored store {path} is damaged ({reason}); run `orbit backup verify`, and restore another point in time',
  },
  folder_in_use: {
    retry: 'later',
    text: '{path} is in use by another process; {wayOut}',
  },
  memory_backend: {
    retry: 'no',
    text: 'the memory backend has no data directory; name the running server with --url',
  },
  open_transactions: {
    retry: 'no',
    text: '{path} has transactions in progress; start a server on it once to complete them',
  },
  seed_only: {
    retry: 'no',
    text: '{path} was restored from a cluster with split shards; only a cluster node (--coordinator) can serve it',
  },
  no_keyspace: { retry: 'no', text: 'there is no keyspace {keyspace}; an import with --keyspace creates one' },
  no_index: { retry: 'no', text: 'the keyspace {keyspace} has no index {index}; it has {names}' },
  index_not_ready: {
    retry: 'later',
    text: 'the index {index} cannot be read yet ({progress}); try again once `orbit keyspaces` no longer shows a build',
  },
  misfit: {
    retry: 'no',
    text: '{what} does not fit the keyspace: {problem}; write it in the form that `orbit scan --keyspace` prints',
  },
  application_writes: {
    retry: 'no',
    text: 'only the application can write {keyspace}, because only it has {code}; make the change from a program',
  },
  backup_elsewhere: {
    retry: 'no',
    text: 'the program that has the directory open made a backup, but it is not in {target}; give a target that both processes see',
  },
  not_empty: { retry: 'no', text: '{path} is not empty; give a new directory' },
  keyspace_over_redis: {
    retry: 'no',
    text: 'the Redis protocol has no keyspaces; give --url the http:// URL of the server',
  },
  not_sharded: {
    retry: 'no',
    text: '{path} is a single store, which only one worker can serve; omit --workers, or copy it to a sharded directory with `orbit convert --shards N --into DIR`',
  },
  shards_fixed: {
    retry: 'no',
    text: '{path} was created with {shards} shards, not {asked}; omit --shards',
  },
  too_few_shards: {
    retry: 'no',
    text: '{path} has {shards} shards, so at most {shards} workers; start with --workers {shards}',
  },
  bad_shards_file: { retry: 'no', text: '{file} is invalid ({problem}); restore it from a backup' },
  worker_died: {
    retry: 'later',
    text: 'worker {worker} exited ({reason}); acknowledged writes are on disk, so restart the server',
  },
  nodes_silent: {
    retry: 'later',
    text: 'the result leaves out {nodes}, which did not answer; check that they are up and upgraded, and try again',
  },
  worker_stuck: {
    retry: 'later',
    text: 'worker {worker} has not responded for {time} (cluster.stuck_timeout); other nodes lead its shards, so restart this one',
  },
  verify_failed: {
    retry: 'later',
    text: 'the server at {url} could not finish the check: {reason}; see its log, or stop it and verify with --data',
  },
  damage_found: {
    retry: 'no',
    text: 'corruption found in {path} (errors: {faults}); restore a backup, or salvage the intact data with `orbit repair`',
  },
  // Files
  ...transferErrors.specs,
  // Other import sources
  source_still_written: {
    retry: 'later',
    text: '{source} is still being written: {mended} keys differed in the last comparison; stop its writers and run the command again',
  },
  target_not_empty: {
    retry: 'no',
    text: '{target} already has {keys} keys; use an empty target, or overwrite it with --replace',
  },
  bad_entry: {
    retry: 'no',
    text: '{source}, key {key}: {problem}; change it in the source, or skip such keys with --on-error skip',
  },
  bundle_exists: { retry: 'no', text: '{directory} already exists; name a new directory with --to' },
  // Plans
  plan_faults: { retry: 'no', text: 'invalid plan: {faults}; correct the inputs, or start with `orbit plan init`' },
  plan_syntax: { retry: 'no', text: '{file} is not {language}: {problem}; correct the file' },
  plan_exists: { retry: 'no', text: '{file} already exists; name another file, or replace it with --force' },
  plan_unfinished: { retry: 'no', text: 'a question was not given a valid answer; run `orbit plan init` again' },
  // Termination
  interrupted: { retry: 'now', text: 'interrupted; {next}' },
  terminated: { retry: 'now', text: 'terminated; {next}' },
  output_closed: { retry: 'no', text: 'the output was closed by its reader' },
})
