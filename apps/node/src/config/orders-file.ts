/** Reads the file of `orbit serve --orders`: instruments, operators and the archive. Manual: docs/orders.md */

import { isBareNumber, messageOf, OrbitError, parseDuration, snakeCase } from '@orbitkv/base'
import {
  assertClickHouseOptions,
  type ClickHouseOptions,
  ordersErrors,
  parseRuleSet,
  problemOf,
  type RuleSet,
  ruleNames,
} from '@orbitkv/orders'
import { parse, TomlError } from 'smol-toml'
import { hasInvalidText, invalidText } from './document.ts'
import { readOperatorFile } from './operator-file.ts'
import { settlePath } from './paths.ts'

export interface OrdersFile {
  readonly instruments: RuleSet
  readonly operators: ReadonlySet<string>
  readonly eventsKept: number | undefined
  readonly receiptsKeptMs: number | undefined
  readonly dropsSettle: boolean
  readonly archiveIntervalMs: number | undefined
  readonly archiveKeptMs: number | undefined
  readonly archiveMergeIntervalMs: number | undefined
  readonly clickHouse: ClickHouseOptions | undefined
  readonly parquet: string | undefined
}

type Table = Readonly<Record<string, unknown>>

const archiveKeys = [
  'clickhouse',
  'database',
  'table',
  'user',
  'password_file',
  'hold',
  'parquet',
  'interval',
  'kept',
  'merge_interval',
]
const ruleByKey = new Map(ruleNames.map((name) => [snakeCase(name), name]))

/**
 * Reads and validates the orders file. Throws `orders.bad_config` if it is invalid. An instrument with invalid rules is
 * only disabled, unless no instrument has valid rules.
 */
export function readOrdersFile(path: string): OrdersFile {
  try {
    const bytes = readOperatorFile(path)
    const document = parse(bytes.toString())
    if (hasInvalidText(bytes, document)) throw new Error(invalidText)
    return interpret(document, path)
  } catch (error) {
    const location = error instanceof TomlError ? `${path}:${error.line}` : path
    const reason = error instanceof OrbitError ? error.details.problem : messageOf(error).split('\n', 1)[0]
    throw ordersErrors.bad_config({ problem: `${location}: ${reason}` }, error)
  }
}

/** Lists the errors in the file for `orbit config check`, without opening any connection. */
export function checkOrdersFile(path: string): string[] {
  try {
    return ruleProblems(readOrdersFile(path).instruments).map((problem) => `${path}: ${problem}`)
  } catch (error) {
    return [String((error as OrbitError).details.problem)]
  }
}

function ruleProblems(instruments: RuleSet): string[] {
  return Object.entries(instruments).flatMap(([name, rules]) => {
    const error = problemOf(name, rules, snakeCase) as OrbitError | undefined
    return error === undefined ? [] : String(error.details.problem)
  })
}

function interpret(document: unknown, path: string): OrdersFile {
  const top = tableOf(document, 'the file', [
    'instruments',
    'operators',
    'events_kept',
    'receipts_kept',
    'keeps_retired_names',
    'drops_settle',
    'archive',
  ])
  const { operators = ['default'], events_kept: eventsKept, drops_settle: dropsSettle = false } = top
  if (typeof dropsSettle !== 'boolean') throw new Error('drops_settle must be true or false')
  if ((top.keeps_retired_names ?? true) !== true)
    throw new Error('remove keeps_retired_names, because retired names are always kept')
  if (!Array.isArray(operators) || operators.some((name) => typeof name !== 'string')) {
    throw new Error('operators must be a list of user names')
  }
  if (eventsKept !== undefined && !(Number.isSafeInteger(eventsKept) && (eventsKept as number) > 0)) {
    throw new Error('events_kept must be a positive integer')
  }
  const receiptsKeptMs = durationOf(top.receipts_kept, 'receipts_kept', '90d')
  const entries = Object.entries(tableOf(top.instruments ?? {}, 'instruments')).map(([name, rules]) => {
    const given = Object.entries(tableOf(rules, `instruments.${name}`))
    return [name, Object.fromEntries(given.map(([key, value]) => [ruleByKey.get(key) ?? key, value]))]
  })
  const instruments: RuleSet = Object.fromEntries(entries)
  if (ruleProblems(instruments).length === entries.length) parseRuleSet(instruments, snakeCase)
  return {
    instruments,
    operators: new Set(operators),
    eventsKept: eventsKept as number | undefined,
    receiptsKeptMs,
    dropsSettle,
    ...archiveOf(top.archive, path),
  }
}

function archiveOf(
  section: unknown,
  path: string,
): Pick<OrdersFile, 'archiveIntervalMs' | 'archiveKeptMs' | 'archiveMergeIntervalMs' | 'clickHouse' | 'parquet'> {
  const archive = tableOf(section ?? {}, 'archive', archiveKeys)
  const notText = Object.keys(archive).find((key) => typeof archive[key] !== 'string')
  if (notText !== undefined) throw new Error(`archive.${notText} must be a quoted string`)
  const {
    clickhouse: url,
    database,
    table,
    user,
    password_file,
    hold,
    parquet,
  } = archive as Partial<Record<string, string>>
  if (section !== undefined && (url === undefined) === (parquet === undefined)) {
    throw new Error('archive needs either clickhouse or parquet')
  }
  const archiveIntervalMs = durationOf(archive.interval, 'archive.interval', '5s')
  const archiveKeptMs = durationOf(archive.kept, 'archive.kept', '365d')
  const archiveMergeIntervalMs = durationOf(archive.merge_interval, 'archive.merge_interval', '10m')
  if (archiveMergeIntervalMs !== undefined && parquet === undefined)
    throw new Error('archive.merge_interval needs parquet')
  const holdMs = parseDuration(hold ?? '') === 0 ? 0 : durationOf(hold, 'archive.hold', '8m')
  const password =
    password_file &&
    readOperatorFile(settlePath(password_file, path, '.'))
      .toString()
      .trimEnd()
  const clickHouse = url === undefined ? undefined : { url, database, table, username: user, password, holdMs }
  if (clickHouse !== undefined) assertClickHouseOptions(clickHouse)
  const target = !parquet || parquet.includes('://') ? parquet : settlePath(parquet, path, '.')
  return { archiveIntervalMs, archiveKeptMs, archiveMergeIntervalMs, clickHouse, parquet: target }
}

function durationOf(value: unknown, key: string, example: string): number | undefined {
  if (value === undefined) return undefined
  const ms = isBareNumber(String(value)) ? undefined : parseDuration(String(value))
  if (!ms) throw new Error(`${key} must be a duration such as "${example}"`)
  return ms
}

function tableOf(value: unknown, name: string, keys?: readonly string[]): Table {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) throw new Error(`${name} must be a table`)
  const unknown = keys && Object.keys(value).find((key) => !keys.includes(key))
  if (unknown !== undefined) throw new Error(`${name} has the unknown key ${unknown}; valid keys: ${keys?.join(', ')}`)
  return value as Table
}
