/** Errors of users and ACL rules. Texts match Redis where it has one, because protocol servers pass them on unchanged. */

import { defineErrors } from '@orbitkv/base'

export const accessErrors = defineErrors('access', {
  syntax: { retry: 'no', text: 'Syntax error' },
  unknown_command: { retry: 'no', text: 'Unknown command or category name in ACL' },
  database_rule: {
    retry: 'no',
    text: "The rule '{rule}' limits a user to some databases, which this server cannot do; limit the user by key patterns, and delete the rule",
  },
  first_argument: { retry: 'no', text: 'Allowing first-arg of a subcommand is not supported' },
  has_all_keys: {
    retry: 'no',
    text: "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. Try 'resetkeys' to start with an empty list of patterns",
  },
  has_all_channels: {
    retry: 'no',
    text: "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. Try 'resetchannels' to start with an empty list of channels",
  },
  no_such_password: { retry: 'no', text: 'The password you are trying to remove from the user does not exist' },
  bad_hash: {
    retry: 'no',
    text: 'The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters',
  },
  bad_name: { retry: 'no', text: "Usernames can't contain spaces or null characters" },
  open_parenthesis: { retry: 'no', text: "Unmatched parenthesis in acl selector starting at '{rule}'." },
  bad_rule: { retry: 'no', text: "Error in ACL SETUSER modifier '{rule}': {reason}" },
  contended: { retry: 'later', text: 'users were changed concurrently {attempts} times; this change was not applied' },
  declared: {
    retry: 'no',
    text: "the user '{user}' is declared by {owner}, so no command can change it; edit it there{hint}",
  },
  open_default: {
    retry: 'no',
    text: "beside an ACL file, the default user needs a password; to admit clients without one, list 'default' with nopass in {path}",
  },
  two_defaults: {
    retry: 'no',
    text: 'both redis.requirepass and the ACL file {path} declare the default user; remove the setting or the line',
  },
  not_audited: {
    retry: 'later',
    text: 'the audit log cannot be written, so no access is granted; make access.audit_file writable, and try again',
  },
  users_unknown: {
    retry: 'later',
    text: 'this node has not read the stored users yet, because their shard does not answer; until then it admits only the users of its configuration',
  },
  too_many_connections: {
    retry: 'later',
    text: 'user {user} already has {max} connections; close some, or raise access.user_connections_max',
  },
  buffers_full: {
    retry: 'later',
    text: 'the clients of this worker have more than {max} bytes buffered; see server.buffers_bytes_max',
  },
  no_room: {
    retry: 'later',
    text: 'too many large replies are being built or sent; run fewer scans at once, or raise server.buffers_bytes_max',
  },
  bad_file: { retry: 'no', text: '{faults}' },
})
