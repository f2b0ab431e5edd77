/** A placeholder session, so that a call has one before its first command. */

import { systemUser } from '../access/built-in-users.ts'
import type { Session } from '../core/session.ts'

export const placeholderSession: Session = {
  id: 0,
  remote: { host: '', port: 0 },
  local: { host: '', port: 0 },
  createdMs: 0,
  lastActiveMs: 0,
  protocol: 2,
  outputBytes: 0,
  user: systemUser,
  database: 0,
  connectionName: '',
  libraryName: '',
  libraryVersion: '',
  replyMode: 'on',
  isEvictionExempt: false,
  consistency: 'strong',
  acknowledgement: 'quorum',
  revisions: undefined,
  isChangingUsers: false,
  deferred: undefined,
  lastCommand: undefined,
  transaction: undefined,
  watched: undefined,
  isLane: false,
  isBlocked: false,
  isMonitor: false,
  tracking: undefined,
  subscriptions: undefined,
  requestBytes: 0,
  block: () => {},
  closeAfterReply: () => {},
  disconnect: () => {},
}
