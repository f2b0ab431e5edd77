/** The options that each call of actors takes, embedded and through a client. */

export const actorOptionNames = {
  actorsOf: ['credentials'],
  'a call of an actor': ['idempotencyKey', 'idempotencyTtl', 'timeout', 'signal', 'ack', 'credentials', 'onOutput'],
  'a stream of an actor': ['from', 'credentials', 'onStatus', 'onOutput', 'outputFrom'],
  'actors.list': ['limit', 'cursor', 'prefix'],
  'actors.query': ['limit', 'cursor', 'prefix', 'ids', 'at', 'view', 'args'],
  'actors.inspect': ['at'],
  'deadLetters.list': ['limit', 'cursor', 'type', 'id'],
  'a search of runs': ['limit', 'cursor', 'type', 'status', 'olderThan'],
}
