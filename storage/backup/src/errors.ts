/** Errors of backup and restore; documented in docs/errors.md. Those of the object store and of the disk pass through. */

import { defineErrors } from '@orbitkv/base'

export const backupErrors = defineErrors('backup', {
  bad_key: { retry: 'no', text: 'the encryption key must be 32 bytes, as 64 hexadecimal digits or base64' },
  needs_key: { retry: 'no', text: '{object} in {where} is encrypted; supply its key' },
  wrong_key: { retry: 'no', text: 'cannot decrypt {object} in {where}: the key is wrong or the object is damaged' },
  not_encrypted: { retry: 'no', text: '{object} in {where} is not encrypted, but a key was given' },
  newer_format: {
    retry: 'no',
    text: '{object} in {where} has format {found}, but this version reads up to {known}; upgrade OrbitKV',
  },
  damaged: { retry: 'no', text: '{object} in {where} is damaged: {problem}; run `orbit backup verify`' },
  missing: {
    retry: 'no',
    text: 'bytes {from} to {to} of {file} are missing from {where}; restore another point in time',
  },
  log_gap: {
    retry: 'no',
    text: 'the log in {where} lacks the positions {first} to {last}; restore another point in time',
  },
  lost: {
    retry: 'later',
    text: '{object} is no longer in {where}; the next full backup replaces it; check that the target is mounted, and that nothing else deletes from it',
  },
  none: { retry: 'no', text: 'there is no backup in {where}' },
  no_such_store: { retry: 'no', text: 'there is no backup of {store} in {where}; it has {stores}' },
  no_such_backup: { retry: 'no', text: 'there is no backup {sequence} in {where}; see `orbit backup list`' },
  which_store: {
    retry: 'no',
    text: '{where} has backups of several stores ({stores}); choose one with --store ID or storeId',
  },
  not_covered: { retry: 'no', text: '{asked} cannot be restored from {where}, which has {ranges}' },
  not_reached: {
    retry: 'no',
    text: 'the backups in {where} end at {end}, before {asked}; restore that time, or leave out --at for the newest state',
  },
  time_ahead: {
    retry: 'no',
    text: "the store's time was {seconds} s ahead of the clock, so {asked} would lack writes of backup {sequence} in {where}, which had finished by then; restore that backup with --at {time}",
  },
  not_empty: { retry: 'no', text: '{path} holds {found}; restore to a new or empty directory' },
  no_room: { retry: 'later', text: 'the restore needs {needBytes} bytes, but {path} has {freeBytes} free' },
  conflict: {
    retry: 'now',
    text: 'a concurrent backup of this store to {where} finished first, as number {sequence}; nothing was changed',
  },
  not_owner: {
    retry: 'no',
    text: '{where} belongs to store {owner}, and this is store {store}; give this store a target of its own or, if it replaces that one, run `orbit backup adopt --to TARGET --store {store}`, which `orbit restore --take-over` does by itself',
  },
  other_key: {
    retry: 'no',
    text: 'the backups in {where} have {recorded}, but {given} was given; supply the key of that target, or use a new target',
  },
  keep_lost: {
    retry: 'no',
    text: 'the record of the retention period in {where} was damaged, so backups go on but none is deleted; set backup.keep, and restart the server',
  },
  behind: {
    retry: 'no',
    text: 'this store lacks writes of backup {sequence} in {where}, which another copy of it made at {time} and which reaches revision {revision}; keep both by giving this one a target of its own, keep the other with `orbit restore --take-over` into an empty directory, or keep this one with `orbit backup adopt --data DIRECTORY --to TARGET`',
  },
  cluster_behind: {
    retry: 'no',
    text: 'this cluster lacks writes of the backup in {where} that was made at {time} and reaches revision {revision}, so it is an old copy and makes no backups; give it a target of its own, or replace it with `orbit restore --cluster --take-over`',
  },
  in_use: {
    retry: 'later',
    text: 'another directory of this store was backing up to {where}, and has not stopped cleanly; if it shows no further sign of life, as after a power cut, backups go on in {seconds} s',
  },
  copy: {
    retry: 'no',
    text: 'this directory is a copy of one that has gone on running with {where} as its target; give the copy a target of its own or, if it replaces the other, stop that and run `orbit backup adopt`',
  },
  owner_alive: {
    retry: 'later',
    text: 'the owner of {where} was running at {time}, and would lose its backups; to only look at the data, restore without --take-over; otherwise stop the owner, or wait {seconds} s if it has crashed, or add --force',
  },
  stopped: { retry: 'later', text: 'the backup was stopped; the next one reuses what it copied' },
  source_damaged: {
    retry: 'no',
    text: '{file} is damaged at byte {offset}: {problem}; earlier backups are intact: run `orbit verify`, then restore or repair',
  },
  cold_unread: {
    retry: 'later',
    text: 'the backup needs {object} from the cold tier, but cannot read it ({reason}); give it the [data_tiering] settings of the store, or run `orbit tier repair` if the object is lost',
  },
  cold_unlisted: {
    retry: 'no',
    text: "the store's tier catalog is damaged, so the backup cannot check the cold values; earlier backups are intact: run `orbit tier repair`",
  },
  source_short: { retry: 'no', text: '{file} is truncated at byte {offset} of {bytes}; run `orbit verify`' },
  shard_missing: { retry: 'no', text: '{where} has no backup of shard {shard}, so the restore would lack keys' },
  inconsistent: {
    retry: 'no',
    text: 'in {where}, shard {shard} has part of a transaction that the backup of shard {other} lacks, or that a forced recovery by release 0.4.0 or earlier lost; restore an earlier time with --at',
  },
  unrecorded_recovery: {
    retry: 'no',
    text: 'in {where}, shard {shard} depends on writes that a forced recovery of shard {other} lost, and the release that made these backups did not record that; restore a backup made after the upgrade, a time before {time} with --at, or each shard alone with --from TARGET/DIRECTORY',
  },
  needs_time: {
    retry: 'no',
    text: '{where} has several shards, each with its own revisions; give --at a time, or restore one shard with --from TARGET/{directory}',
  },
  request_failed: { retry: 'later', text: 'the backup on {url} failed: {reason}' },
})
