/** The errors of import and export. The command line's table includes them. */

import { defineErrors } from '@orbitkv/base'

export const cliErrors = defineErrors('cli', {
  flag_invalid: { retry: 'no', text: '{flag} {given}: {fault}; see `orbit help {command}`' },
  flags_conflict: { retry: 'no', text: '{first} and {second} cannot be combined; keep one' },
  bad_encoding: {
    retry: 'no',
    text: '{what} is not {encoding}: {given}; write it in {encoding}, or leave out --{encoding}',
  },
  keyspace_unfit: { retry: 'no', text: 'the keyspace {keyspace} cannot take this file: {problem}; {advice}' },
  wrong_type: { retry: 'no', text: '{problem}; write {form}' },
  function_index: {
    retry: 'no',
    text: 'only the application can compute the index {index} of {keyspace}; define the index by its fields, or stop whatever has the store open and import with --data',
  },
  left_out: { retry: 'no', text: '{what} would leave out {parts}; {advice}' },
  export_changed: {
    retry: 'no',
    text: '{file} does not begin with the keyspaces of this export; start over with --force instead of --resume',
  },
  bad_url: { retry: 'no', text: 'invalid URL {url}: {fault}; expected redis://HOST:PORT' },
  no_key_column: {
    retry: 'no',
    text: '{file} has no column {column}; its columns are {columns}: check --key, --value, --delimiter and --header-line; for a file without a header, pass --columns',
  },
  key_needed: {
    retry: 'no',
    text: '{file} has no columns key and value; name the key with --key COLUMN (columns: {columns}); for a file without a header, pass --columns',
  },
  unknown_format: {
    retry: 'no',
    text: 'cannot detect the format of {file} from its name; set --format to one of {formats}',
  },
  peer_missing: {
    retry: 'no',
    text: '{what} needs the package {name}; install it: npm install {name} (add --global if OrbitKV is installed globally)',
  },
  peer_failed: {
    retry: 'no',
    text: 'the package {name} cannot be loaded ({reason}); reinstall it: npm install {name} (add --global if OrbitKV is installed globally)',
  },
  collection: {
    retry: 'no',
    text: 'the key {key} holds a Redis collection, not a plain value; access it through a server: --url redis://HOST:PORT',
  },
  server_password: {
    retry: 'no',
    text: '{url} replied: {answer}; set the password in ORBIT_REDIS_PASSWORD, and any user name in the URL',
  },
  server_error: { retry: 'no', text: '{url} replied: {answer}' },
  no_server: {
    retry: 'later',
    text: 'cannot connect to {url} ({reason}); start a server with `orbit serve`, or correct --url',
  },
  not_trusted: {
    retry: 'no',
    text: 'the certificate of {url} is not trusted ({reason}); set NODE_EXTRA_CA_CERTS to its CA bundle, or correct the URL',
  },
  certificate_wanted: {
    retry: 'no',
    text: '{url} requires a client certificate; set ORBIT_CLIENT_CERT_FILE and ORBIT_CLIENT_KEY_FILE',
  },
  server_silent: { retry: 'later', text: '{url} has not responded for {seconds} s; check the server' },
  server_left: {
    retry: 'later',
    text: '{url} closed the connection ({reason}); check the server and try again',
  },
  server_partial: {
    retry: 'no',
    text: '{url} lists only a part of the keys, because it is {what}; {advice}',
  },
  shards_changed: {
    retry: 'later',
    text: 'a shard of {url} was split while it was read, so keys may be missing; run the command again, and give an export --force instead of --resume',
  },
  not_redis: { retry: 'no', text: '{url} does not speak the Redis protocol ({problem}); correct --url' },
  bad_record: {
    retry: 'no',
    text: '{file}:{line}:{column}: {problem}; {advice}',
  },
  target_written: {
    retry: 'no',
    text: 'the import has left {keys} in {target} different from {source}, such as the key {key}, because another client may have written them; to overwrite or delete them, run the command again with --replace',
  },
  file_missing: { retry: 'no', text: '{file} cannot be read ({reason}); check the file and its path' },
  file_exists: { retry: 'no', text: '{file} already exists; continue it with --resume, or replace it with --force' },
  file_changed: {
    retry: 'no',
    text: '{file} changed since its import was interrupted ({what}); restore it, or start over with --restart',
  },
  file_failed: { retry: 'no', text: '{file} cannot be written ({reason}); free space or correct the path' },
  not_utf8_file: { retry: 'no', text: '{file} is {problem}; {advice}' },
  import_options_changed: {
    retry: 'no',
    text: 'the interrupted import of {file} ran with other options ({was}); use the same, or start over with --restart',
  },
  not_that_source: {
    retry: 'no',
    text: '{source} is not {kind}: {problem}; check the path and --format',
  },
  source_in_use: {
    retry: 'later',
    text: '{source} is open in another process; stop that process, or import a copy',
  },
  source_failed: {
    retry: 'no',
    text: '{source} cannot be read: {reason}; check it with its own tools, or use another copy',
  },
  no_such_database: {
    retry: 'no',
    text: '{source} has no database {database}; it has: {databases}',
  },
  source_address: {
    retry: 'no',
    text: 'invalid Redis URL {source}: {problem}; expected redis://HOST[:PORT][/DATABASE], with an optional USER:PASSWORD@ before the host',
  },
  source_password: {
    retry: 'no',
    text: '{source} rejected the credentials ({answer}); put them in its URL, or the password in ORBIT_SOURCE_PASSWORD',
  },
  source_answer: {
    retry: 'no',
    text: '{source} replied to {command} with: {answer}; use a user that may run this command',
  },
  source_cluster: {
    retry: 'no',
    text: '{source} is a Redis Cluster node, which has only some of the keys; import from a server that has all of them',
  },
  source_emptied: {
    retry: 'no',
    text: '{source} was flushed or restarted empty after {records} keys were copied; if that is intended, start over with --restart',
  },
})
