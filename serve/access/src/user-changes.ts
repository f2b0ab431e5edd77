/** Describes how users changed, for the audit log. */

import type { AuditEvent } from './audit.ts'
import type { Users } from './users.ts'

export interface UserChange extends Pick<AuditEvent, 'action' | 'detail'> {
  readonly target: string
}

/** The rules of each user, by name. */
export type UserRules = ReadonlyMap<string, readonly string[]>

export function rulesByUser(users: Users): UserRules {
  return new Map(users.names.map((name) => [name, users.get(name)?.rules ?? []]))
}

export function userChanges(before: UserRules, after: UserRules): UserChange[] {
  const changes: UserChange[] = []
  for (const [target, rules] of after) {
    const old = before.get(target)
    if (old === rules || old?.join(' ') === rules.join(' ')) continue
    const hasNewPasswords = (old ?? []).filter(isHash).join() !== rules.filter(isHash).join()
    const detail = rules.filter((rule) => !isHash(rule)).join(' ') + (hasNewPasswords ? '; passwords changed' : '')
    changes.push({ action: old === undefined ? 'created' : 'changed', target, detail })
  }
  for (const target of before.keys()) if (!after.has(target)) changes.push({ action: 'deleted', target })
  return changes
}

/** Whether a user may do something that it could not do before. In doubt, a change counts as a grant. */
export function grantsAny(before: UserRules, after: UserRules): boolean {
  return [...after].some(([name, groups]) => {
    if (groups === before.get(name)) return false
    const [old, rules] = [before.get(name) ?? [], groups].map((group) => group.join(' ').split(' '))
    const isDenial = (rule: string): boolean => /^(-|resetchannels$)/.test(rule)
    const adds = rules.some((rule) => !isDenial(rule) && !old.includes(rule))
    const lifts = old.some((rule) => rule.startsWith('-') && !rules.includes(rule)) && !rules.includes('-@all')
    return rules[0] === 'on' && (adds || lifts)
  })
}

function isHash(rule: string): boolean {
  return rule.startsWith('#')
}
