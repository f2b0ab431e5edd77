/** Disk, package and network errors. Where there is a remedy, the text ends with it. */

import { defineErrors } from '@orbitkv/base'

export const diskErrors = defineErrors('disk', {
  not_found: { retry: 'no', text: '{path} does not exist' },
  exists: { retry: 'no', text: '{path} already exists' },
  not_a_directory: { retry: 'no', text: '{path} is not a directory; name a directory or a new path' },
  read_only: {
    retry: 'no',
    text: '{path} cannot be read or written ({reason}); give this user read and write permission',
  },
  full: { retry: 'later', text: 'no space left for {path}; free some space on its disk' },
  busy: { retry: 'later', text: 'the disk of {path} takes no writes for the moment ({reason}); try again' },
  too_many_open_files: { retry: 'later', text: 'cannot open {path}: too many open files; raise the limit (ulimit -n)' },
  locked: { retry: 'later', text: '{path} is in use by another process or store; close that one first' },
  failed: { retry: 'no', text: '{operation} of {path} failed: {reason}' },
  closed: { retry: 'no', text: '{path} is closed' },
})

export const packageErrors = defineErrors('package', {
  unsupported: {
    retry: 'no',
    text: '{name} {found} is installed, but this feature needs {range}; run: npm install "{name}@{newest}" (add --global if OrbitKV is installed globally)',
  },
})

export const networkErrors = defineErrors('network', {
  address_in_use: {
    retry: 'later',
    text: '{host}:{port} is in use; stop the process that uses it or choose another port',
  },
  address_refused: { retry: 'no', text: 'cannot listen on {host}:{port}: {reason}' },
  refused: { retry: 'later', text: 'nothing answers at {host}:{port}; start the server or correct the address' },
  closed: { retry: 'later', text: 'the connection to {host}:{port} is closed' },
  failed: { retry: 'later', text: 'the connection to {host}:{port} failed: {reason}' },
  tls_unusable: { retry: 'no', text: 'the TLS key and certificates cannot be used: {reason}' },
})
