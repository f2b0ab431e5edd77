/** Applies ACL changes to open connections. */

import { bytesOf, type ChannelUse, type User, type Users } from '@orbitkv/access'
import type { Session } from '../core/session.ts'

/** Callbacks for inspecting and interrupting connections. */
export interface OpenConnections {
  readonly sessions: () => Iterable<Session>
  /** Whether the session receives key changes or monitored commands that its user may no longer see. */
  readonly hasRevokedStream: (session: Session) => boolean
  /** Ends a session's blocking wait on another worker. That worker cannot recheck the session's permissions. */
  readonly endWait: (session: Session) => void
}

/**
 * Closes the connections of deleted and disabled users, and of subscribers whose user lost a needed command, channel or
 * key. A client blocked locally is checked again when it is served (executor.ts). A client blocked on another worker is
 * unblocked.
 */
export function closeOnChange(users: Users, { sessions, hasRevokedStream, endWait }: OpenConnections): void {
  const close = (session: Session): void => {
    // The session that made the change gets its reply first.
    if (session.isChangingUsers) session.closeAfterReply()
    else session.disconnect()
  }
  users.onRemove = (user) => {
    for (const session of [...sessions()]) if (session.user === user) close(session)
  }
  users.onChange = (user) => {
    for (const session of [...sessions()]) {
      if (session.user !== user) continue
      if (!user.isEnabled || !mayStaySubscribed(users, user, session) || hasRevokedStream(session)) close(session)
      else if (session.isBlocked && !user.allowsAll) endWait(session)
    }
  }
}

function mayStaySubscribed({ catalogue }: Users, user: User, { subscriptions }: Session): boolean {
  if (subscriptions === undefined) return true
  const allows = (commandName: string, names: Iterable<string>): boolean => {
    const command = catalogue.numberOf(commandName) ?? -1
    const use = { command, firstArgument: () => undefined, keys: [], keyCount: 0, touchesUnknownKeys: false }
    const isPattern = commandName === 'psubscribe'
    return [...names].every(
      (name) => user.denies({ ...use, channels: [useOf(name, isPattern)], channelCount: 1 }) === undefined,
    )
  }
  const { channels, patterns, shardChannels } = subscriptions
  return allows('subscribe', channels) && allows('psubscribe', patterns) && allows('ssubscribe', shardChannels)
}

function useOf(name: string, isPattern: boolean): ChannelUse {
  const bytes = bytesOf(name)
  return { bytes, start: 0, end: bytes.length, isPattern }
}
