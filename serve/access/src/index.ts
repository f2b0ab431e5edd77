/** Access control for every protocol server: users, permissions, connections, login and rate limits. */

export { type AuditEntry, type AuditEvent, AuditLog, type AuditSubject } from './audit.ts'
export { type BusiestKind, type BusyName, busiestKinds, type Sender } from './busiest.ts'
export { Catalogue, type CatalogueEntry, commandClasses } from './catalogue.ts'
export {
  type ClientEntry,
  type ClientProtocol,
  ClientTable,
  type ClientTableOptions,
  clientProtocols,
  newClientCounters,
} from './clients.ts'
export { type AccessLimits, accessConfig } from './config.ts'
export { type DenialContext, DenialLog, type DenialReason } from './denials.ts'
export { accessErrors } from './errors.ts'
export { LoginGuard } from './login-guard.ts'
export { type RateDenial, Rates } from './rates.ts'
export {
  AccessRegistry,
  type AccessSettings,
  type SharedUsers,
  type Update,
  type UsersFile,
  type UsersVersion,
} from './registry.ts'
export {
  currentRequest,
  type RecordedKeys,
  type RequestLog,
  type RequestRecord,
  recordedKey,
  recordedKeyBytesMax,
} from './requests.ts'
export type { ChannelUse, KeyUse } from './selector.ts'
export type { SlowLog, SlowRequest } from './slow-log.ts'
export { bytesOf, textOf } from './text.ts'
export type { TlsListener } from './tls-listener.ts'
export { type Denial, type Use, User } from './user.ts'
export type { UserChange } from './user-changes.ts'
export { defaultUserName, Users } from './users.ts'
