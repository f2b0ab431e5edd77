/** Finds users who have more access than their operator is likely to know. The server and `orbit config check` share it. */

import { type AccessRegistry, defaultUserName } from '@orbitkv/access'
import type { Warning } from './monitoring/warnings.ts'

const flushCommands = ['flushall', 'flushdb']

/** The names that the text of an ACL file lists. */
export function listedUsers(text: string): Set<string> {
  return new Set(Array.from(text.matchAll(/^[ \t]*user[ \t]+([^ \t\r\n]+)/gim), ([, name]) => name))
}

/** A file that lists the default user has chosen its access, even if that is `nopass`. */
export function openDefaultWarnings({ isOpenToAll, file }: AccessRegistry, listed: ReadonlySet<string>): Warning[] {
  if (!isOpenToAll || listed.has(defaultUserName)) return []
  const text = `the ACL file ${file?.path} does not list the default user, so clients need no login; add the line "user default off", or list it with nopass if that is intended`
  return [{ kind: 'open-default', text }]
}

export function returnedUserWarnings(names: readonly string[]): Warning[] {
  if (names.length === 0) return []
  const text =
    'the ACL file brings back users that had been deleted; delete them from the file too, or give them new passwords while the server runs'
  return [{ kind: 'user-returned', text, fields: { users: names.join(' ') } }]
}

export const unlimitedCertificateText: string =
  "a client certificate whose name is no user's has all rights on the etcd API, without the server's password; create a user of that name, or enable etcd's authentication"

/** The users who are limited to some keys, but may delete all. */
export function flushingUsers({ users }: AccessRegistry): string[] {
  const commands = flushCommands.flatMap((name) => users.catalogue.numberOf(name) ?? [])
  return users.names.filter((name) => {
    const { isEnabled, selectors } = users.get(name)!
    const hasPatterns = selectors.some(({ rules }) => rules.some((rule) => /^[~%]/.test(rule)))
    if (!isEnabled || !hasPatterns || selectors.some(({ allowsAllKeys }) => allowsAllKeys)) return false
    return selectors.some((selector) => commands.some((one) => selector.commands.allows(one, () => undefined)))
  })
}
