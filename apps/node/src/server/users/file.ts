/** The ACL file, which a server only reads. A file that is missing or unreadable is an error, and never removes users. */

import type { UsersFile } from '@orbitkv/access'
import { readOperatorFile, whyUnreadable } from '../../config/operator-file.ts'
import { cliErrors } from '../../errors.ts'

/** It may list no user only if `hasPassword`, since it would otherwise lock everybody out. */
export function usersFile(path: string, hasPassword: boolean): UsersFile {
  return {
    path,
    read() {
      let text: string
      try {
        // One character per byte, because names and patterns need not be UTF-8.
        text = readOperatorFile(path).toString('latin1')
      } catch (error) {
        const reason = whyUnreadable(error)
        throw cliErrors.users_file({ path, reason: reason === 'ENOENT' ? 'it does not exist' : reason }, error)
      }
      // Any line but a comment names a user, or is an error that the caller reports.
      if (!hasPassword && !/^[ \t]*[^#\s]/m.test(text)) throw cliErrors.users_file({ path, reason: 'it lists no user' })
      return text
    },
  }
}
