/**
 * The geospatial commands. A geospatial index is a sorted set whose scores are geohashes (protocol/geohash.ts), so
 * sorted set commands work on it too.
 *
 * A search examines only the members in the cells that cover the search area.
 */

import { noteProgress } from '@orbitkv/runtime'
import {
  type Collection,
  findCollection,
  newCollection,
  readCollection,
  sortedSetTag,
} from '../../collections/collection.ts'
import { putScore, type Scored, scoreOf } from '../../collections/sorted-set.ts'
import type { Call, CommandSpec, UnknownKeys } from '../../core/command.ts'
import { doubleAt, numberAt } from '../../core/read-arguments.ts'
import { CommandError, syntaxError } from '../../protocol/command-error.ts'
import {
  cellsAround,
  geohashOf,
  latitudeMax,
  latitudeMetres,
  longitudeMax,
  metresBetween,
  type Point,
  pointOfScore,
  scoreOfPoint,
} from '../../protocol/geohash.ts'
import type { Reply } from '../../protocol/reply.ts'
import { oneKey, writing } from './collections.ts'
import { membersIn, wholeWindow } from './sorted-set-ranges.ts'
import { storeScored } from './sorted-set-reads.ts'

function geoadd(call: Call): void {
  const { arguments: args, reply } = call
  let first = 2
  let onlyNew = false
  let onlyExisting = false
  let countsChanges = false
  for (; first < args.count; first++) {
    if (args.is(first, 'NX')) onlyNew = true
    else if (args.is(first, 'XX')) onlyExisting = true
    else if (args.is(first, 'CH')) countsChanges = true
    else break
  }
  const count = (args.count - first) / 3
  if (count < 1 || !Number.isInteger(count) || (onlyNew && onlyExisting)) throw new CommandError(syntaxError)
  const scores = Array.from({ length: count }, (_, i) => scoreOfPoint(pointAt(call, first + 3 * i)))
  const set = findCollection(call, 1, sortedSetTag) ?? newCollection(call, args.copy(1), sortedSetTag)
  let added = 0
  let moved = 0
  for (const [i, score] of scores.entries()) {
    const start = args.start(first + 3 * i + 2)
    const end = args.end(first + 3 * i + 2)
    const old = scoreOf(set, args.bytes, start, end)
    if (old === score || (old === undefined ? onlyExisting : onlyNew)) continue
    if (old === undefined) added++
    else moved++
    putScore(set, args.bytes, start, end, score, old)
  }
  if (added + moved > 0) set.save()
  reply.integer(countsChanges ? added + moved : added)
}

function pointAt(call: Call, at: number): Point {
  const longitude = doubleAt(call, at)
  const latitude = doubleAt(call, at + 1)
  if (Math.abs(longitude) <= longitudeMax && Math.abs(latitude) <= latitudeMax) return { longitude, latitude }
  throw new CommandError(`ERR invalid longitude,latitude pair ${sixDigits(longitude)},${sixDigits(latitude)}`)
}

/** Formats like C's `%f`. `toFixed` alone would drop the sign of -0. */
function sixDigits(value: number): string {
  if (!Number.isFinite(value)) return value < 0 ? '-inf' : 'inf'
  return Object.is(value, -0) ? '-0.000000' : value.toFixed(6)
}

function pointOfMember({ arguments: args }: Call, set: Collection | undefined, at: number): Point | undefined {
  const score = set === undefined ? undefined : scoreOf(set, args.bytes, args.start(at), args.end(at))
  return score === undefined ? undefined : pointOfScore(score)
}

/** Replies with one element for each member from argument 2 on. */
function replyEach(call: Call, encode: (point: Point | undefined) => void): void {
  const set = readCollection(call, 1, sortedSetTag)
  call.reply.array(call.arguments.count - 2)
  for (let at = 2; at < call.arguments.count; at++) encode(pointOfMember(call, set, at))
}

function geopos(call: Call): void {
  const { reply } = call
  replyEach(call, (point) => {
    if (point === undefined) reply.nullArray()
    else replyPoint(reply, point)
  })
}

function geohash(call: Call): void {
  const { reply } = call
  replyEach(call, (point) => {
    if (point === undefined) reply.null()
    else reply.bulkText(geohashOf(point))
  })
}

function replyPoint(reply: Reply, { longitude, latitude }: Point): void {
  reply.array(2)
  for (const degrees of [longitude, latitude]) {
    // Like Redis, print 17 decimals without trailing zeros.
    reply.doubleText(degrees.toFixed(17).replace(/\.?0+$/, ''))
  }
}

function geodist(call: Call): void {
  const { arguments: args, reply } = call
  if (args.count > 5) throw new CommandError(syntaxError)
  const unitMetres = args.count === 5 ? unitAt(call, 4) : 1
  const set = readCollection(call, 1, sortedSetTag)
  const from = pointOfMember(call, set, 2)
  const to = pointOfMember(call, set, 3)
  if (from === undefined || to === undefined) reply.null()
  else reply.bulkText((metresBetween(from, to) / unitMetres).toFixed(4))
}

/** Parses a unit and returns its length in metres. */
function unitAt({ arguments: args }: Call, at: number): number {
  if (args.is(at, 'M')) return 1
  if (args.is(at, 'KM')) return 1000
  if (args.is(at, 'FT')) return 0.3048
  if (args.is(at, 'MI')) return 1609.34
  throw new CommandError('ERR unsupported unit provided. please use M, KM, FT, MI')
}

/** A circle, or a box aligned with meridians and parallels. */
interface Shape {
  readonly kind: 'circle' | 'box'
  /** For a circle, both are the radius. */
  readonly halfWidthMetres: number
  readonly halfHeightMetres: number
  /** The length of the unit in which distances are reported. */
  readonly unitMetres: number
}

function circleAt(call: Call, at: number): Shape {
  const radius = doubleAt(call, at, 'ERR need numeric radius')
  if (radius < 0) throw new CommandError('ERR radius cannot be negative')
  const unitMetres = unitAt(call, at + 1)
  const metres = radius * unitMetres
  return { kind: 'circle', halfWidthMetres: metres, halfHeightMetres: metres, unitMetres }
}

function boxAt(call: Call, at: number): Shape {
  const width = doubleAt(call, at, 'ERR need numeric width')
  const height = doubleAt(call, at + 1, 'ERR need numeric height')
  if (width < 0 || height < 0) throw new CommandError('ERR height or width cannot be negative')
  const unitMetres = unitAt(call, at + 2)
  return {
    kind: 'box',
    halfWidthMetres: (width * unitMetres) / 2,
    halfHeightMetres: (height * unitMetres) / 2,
    unitMetres,
  }
}

/** The distance from the centre in metres, or undefined if the point is outside the shape. */
function metresWithin(shape: Shape, centre: Point, point: Point): number | undefined {
  if (shape.kind === 'box') {
    if (latitudeMetres(point.latitude, centre.latitude) > shape.halfHeightMetres) return undefined
    const alongParallel = metresBetween(point, { longitude: centre.longitude, latitude: point.latitude })
    return alongParallel > shape.halfWidthMetres ? undefined : metresBetween(centre, point)
  }
  const metres = metresBetween(centre, point)
  return metres > shape.halfWidthMetres ? undefined : metres
}

interface Search {
  /** The centre. Undefined if it was given as a member and the key does not exist. */
  centre: Point | undefined
  from: From | undefined
  shape: Shape | undefined
  order: 'none' | 'asc' | 'desc'
  /** 0 means no limit. */
  count: number
  /** ANY: return the first matches found rather than the nearest. */
  isAny: boolean
  withDistance: boolean
  withScore: boolean
  withCoordinates: boolean
  /** The argument index of the destination key. */
  storeIndex: number | undefined
  storesDistance: boolean
}

/** Whether a search's centre is given as coordinates or as a member. */
type From = 'point' | 'member'

const emptySearch: Readonly<Search> = {
  centre: undefined,
  from: undefined,
  shape: undefined,
  order: 'none',
  count: 0,
  isAny: false,
  withDistance: false,
  withScore: false,
  withCoordinates: false,
  storeIndex: undefined,
  storesDistance: false,
}

function geosearch(call: Call): void {
  const set = readCollection(call, 1, sortedSetTag)
  const search: Search = { ...emptySearch }
  readOptions(call, 2, (at) => searchOptionAt(call, at, set, search), search)
  assertComplete(call, search, true)
  answer(call, set, search)
}

function geosearchstore(call: Call): void {
  const { arguments: args } = call
  const set = readCollection(call, 2, sortedSetTag)
  const search: Search = { ...emptySearch, storeIndex: 1 }
  const own = (at: number): number => {
    if (!args.is(at, 'STOREDIST')) return searchOptionAt(call, at, set, search)
    search.storesDistance = true
    return 1
  }
  readOptions(call, 3, own, search)
  assertComplete(call, search, true)
  answer(call, set, search)
}

/** The GEORADIUS commands, whose first arguments are the centre and the radius. */
function georadius(call: Call, from: From, mayStore: boolean): void {
  const { arguments: args } = call
  const set = readCollection(call, 1, sortedSetTag)
  const search: Search = { ...emptySearch, from }
  const radiusIndex = from === 'point' ? 4 : 3
  if (from === 'point') search.centre = pointAt(call, 2)
  else if (set !== undefined) search.centre = existingPointAt(call, set, 2)
  // As in Redis, the radius is not validated if the centre is a member of a missing key.
  if (from === 'point' || set !== undefined) search.shape = circleAt(call, radiusIndex)
  const own = (at: number): number => {
    const isDistance = args.is(at, 'STOREDIST')
    if (!mayStore || at + 1 >= args.count || !(isDistance || args.is(at, 'STORE'))) return 0
    search.storeIndex = at + 1
    search.storesDistance = isDistance
    return 2
  }
  readOptions(call, radiusIndex + 2, own, search)
  assertComplete(call, search, false)
  answer(call, set, search)
}

/** The argument index of the destination key of GEORADIUS: the last one given. */
function keyOfRadiusStore(args: Call['arguments'], offset: number, radiusIndex: number): number[] {
  let stored: number | undefined
  for (let at = radiusIndex + 2; at + offset + 1 < args.count; at++) {
    if (args.is(at + offset, 'STORE') || args.is(at + offset, 'STOREDIST')) stored = ++at
  }
  return stored === undefined ? [] : [stored]
}

function existingPointAt(call: Call, set: Collection, at: number): Point {
  const point = pointOfMember(call, set, at)
  if (point === undefined) throw new CommandError('ERR could not decode requested zset member')
  return point
}

/**
 * Parses the common options. `own` parses a command-specific one and returns how many arguments it consumed, or 0 if it is
 * unknown.
 */
function readOptions(call: Call, first: number, own: (at: number) => number, search: Search): void {
  const { arguments: args } = call
  for (let at = first; at < args.count; at++) {
    if (args.is(at, 'WITHDIST')) search.withDistance = true
    else if (args.is(at, 'WITHHASH')) search.withScore = true
    else if (args.is(at, 'WITHCOORD')) search.withCoordinates = true
    else if (args.is(at, 'ANY')) search.isAny = true
    else if (args.is(at, 'ASC')) search.order = 'asc'
    else if (args.is(at, 'DESC')) search.order = 'desc'
    else if (args.is(at, 'COUNT') && at + 1 < args.count) {
      search.count = numberAt(call, ++at)
      if (search.count <= 0) throw new CommandError('ERR COUNT must be > 0')
    } else {
      const taken = own(at)
      if (taken === 0) throw new CommandError(syntaxError)
      at += taken - 1
    }
  }
}

function searchOptionAt(call: Call, at: number, set: Collection | undefined, search: Search): number {
  const { arguments: args } = call
  const follow = args.count - at - 1
  const { from, shape } = search
  if (args.is(at, 'FROMMEMBER') && follow >= 1 && from !== 'point') {
    // If the key does not exist, there is no centre and the search finds nothing.
    if (set !== undefined) search.centre = existingPointAt(call, set, at + 1)
    search.from = 'member'
    return 2
  }
  if (args.is(at, 'FROMLONLAT') && follow >= 2 && from !== 'member') {
    search.centre = pointAt(call, at + 1)
    search.from = 'point'
    return 3
  }
  if (args.is(at, 'BYRADIUS') && follow >= 2 && shape?.kind !== 'box') {
    search.shape = circleAt(call, at + 1)
    return 3
  }
  if (args.is(at, 'BYBOX') && follow >= 3 && shape?.kind !== 'circle') {
    search.shape = boxAt(call, at + 1)
    return 4
  }
  return 0
}

function assertComplete(
  call: Call,
  { from, shape, isAny, count, storeIndex, ...extras }: Search,
  isSearch: boolean,
): void {
  if (storeIndex !== undefined && (extras.withDistance || extras.withScore || extras.withCoordinates)) {
    const name = isSearch ? 'GEOSEARCHSTORE' : 'STORE option in GEORADIUS'
    throw new CommandError(`ERR ${name} is not compatible with WITHDIST, WITHHASH and WITHCOORD options`)
  }
  const name = call.arguments.text(0)
  if (isSearch && from === undefined) {
    throw new CommandError(`ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for ${name}`)
  }
  if (isSearch && shape === undefined) {
    throw new CommandError(`ERR exactly one of BYRADIUS and BYBOX can be specified for ${name}`)
  }
  if (isAny && count === 0) throw new CommandError('ERR the ANY argument requires COUNT argument')
}

interface Found extends Scored {
  readonly point: Point
  readonly metres: number
}

function answer(call: Call, set: Collection | undefined, search: Search): void {
  const { count, storeIndex } = search
  const isOrdered = search.order !== 'none' || (count > 0 && !search.isAny)
  const results = foundIn(set, search)
  if (isOrdered) {
    results.sort((a, b) => {
      noteProgress()
      return search.order === 'desc' ? b.metres - a.metres : a.metres - b.metres
    })
  }
  if (count > 0 && results.length > count) results.length = count
  if (storeIndex === undefined) replyFound(call, results, search)
  else {
    const unitMetres = search.shape?.unitMetres ?? 1
    const stored = results.map(({ member, score, metres }) => ({
      member,
      score: search.storesDistance ? metres / unitMetres : score,
    }))
    storeScored(call, call.arguments.copy(storeIndex), stored)
    call.reply.integer(stored.length)
  }
}

function foundIn(set: Collection | undefined, { centre, shape, isAny, count }: Search): Found[] {
  const results: Found[] = []
  if (set === undefined || centre === undefined || shape === undefined) return results
  for (const { first, end } of cellsAround(centre, shape.halfWidthMetres, shape.halfHeightMetres)) {
    const low = { bound: first, isExcluded: false, isImpossible: false }
    const high = { bound: end, isExcluded: true, isImpossible: false }
    for (const { member, score } of membersIn(set, { by: 'score', low, high }, wholeWindow)) {
      const point = pointOfScore(score)
      const metres = point === undefined ? undefined : metresWithin(shape, centre, point)
      if (point === undefined || metres === undefined) continue
      results.push({ member, score, point, metres })
      if (isAny && results.length === count) return results
    }
  }
  return results
}

function replyFound({ reply }: Call, results: readonly Found[], search: Search): void {
  const { withDistance, withScore, withCoordinates, shape } = search
  const more = Number(withDistance) + Number(withScore) + Number(withCoordinates)
  reply.array(results.length)
  for (const { member, score, point, metres } of results) {
    if (more > 0) reply.array(1 + more)
    reply.bulk(member, 0, member.length)
    if (withDistance) reply.bulkText((metres / (shape?.unitMetres ?? 1)).toFixed(4))
    if (withScore) reply.integer(score)
    if (withCoordinates) replyPoint(reply, point)
  }
}

const geospatial = { group: 'geo', categories: ['geo'] } as const
const difference =
  'Unsorted results are in score order. A point exactly on the eastern or northern edge of the map belongs to the last cell. A member whose score is not a valid geohash has no position.'
const searchOptions =
  '<FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS radius unit | BYBOX width height unit> [ASC | DESC] [COUNT count [ANY]]'
const radiusOptions = 'radius M | KM | FT | MI [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC]'
const complexity = 'O(N + log M) for N of M members in the surrounding cells'

/** The spec of the destination key of the GEORADIUS commands, which follows the last STORE or STOREDIST. */
function destinationSpec(radiusIndex: number): UnknownKeys {
  return {
    unknown: true,
    reported: { words: ['STORE', 'STOREDIST'], from: radiusIndex + 2 },
    flags: ['OW', 'update'],
    find: (args, offset) => keyOfRadiusStore(args, offset, radiusIndex),
  }
}

export const geoCommands: readonly CommandSpec[] = [
  {
    ...geospatial,
    name: 'geoadd',
    arity: -5,
    flags: ['write', 'denyoom'],
    keys: oneKey('RW', 'update'),
    since: '3.2.0',
    complexity: 'O(log N) per member, for N members',
    summary: 'Adds members or updates their positions.',
    syntax: 'key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]',
    difference,
    run: writing(geoadd),
  },
  {
    ...geospatial,
    name: 'geopos',
    arity: -2,
    flags: ['readonly'],
    keys: oneKey('RO', 'access'),
    since: '3.2.0',
    complexity: 'O(1) for each member',
    summary: 'Returns the positions of members.',
    syntax: 'key [member [member ...]]',
    run: geopos,
  },
  {
    ...geospatial,
    name: 'geohash',
    arity: -2,
    flags: ['readonly'],
    keys: oneKey('RO', 'access'),
    since: '3.2.0',
    complexity: 'O(1) for each member',
    summary: 'Returns the positions of members as geohashes.',
    syntax: 'key [member [member ...]]',
    run: geohash,
  },
  {
    ...geospatial,
    name: 'geodist',
    arity: -4,
    flags: ['readonly'],
    keys: oneKey('RO', 'access'),
    since: '3.2.0',
    complexity: 'O(1)',
    summary: 'Returns the distance between two members.',
    syntax: 'key member1 member2 [M | KM | FT | MI]',
    run: geodist,
  },
  {
    ...geospatial,
    name: 'geosearch',
    arity: -7,
    flags: ['readonly'],
    keys: oneKey('RO', 'access'),
    since: '6.2.0',
    complexity,
    summary: 'Returns the members within a circle or a box.',
    syntax: `key ${searchOptions} [WITHCOORD] [WITHDIST] [WITHHASH]`,
    difference,
    run: geosearch,
  },
  {
    ...geospatial,
    name: 'geosearchstore',
    arity: -8,
    flags: ['write', 'denyoom'],
    keys: [...oneKey('OW', 'update'), { first: 2, last: 2, step: 1, flags: ['RO', 'access'] }],
    since: '6.2.0',
    complexity,
    summary: 'Stores the members within a circle or a box.',
    syntax: `destination source ${searchOptions} [STOREDIST]`,
    run: writing(geosearchstore),
  },
  ...(['point', 'member'] as const).flatMap((from): CommandSpec[] => {
    const byMember = from === 'member'
    const radiusIndex = byMember ? 3 : 4
    const old = {
      ...geospatial,
      arity: -radiusIndex - 2,
      deprecatedSince: '6.2.0',
      complexity,
      summary: byMember
        ? 'Returns the members within a radius of a member.'
        : 'Returns the members within a radius of a point.',
    } as const
    const syntax = `key ${byMember ? 'member' : 'longitude latitude'} ${radiusOptions}`
    const name = byMember ? 'georadiusbymember' : 'georadius'
    return [
      {
        ...old,
        name,
        flags: ['write', 'denyoom', 'movablekeys'],
        keys: [...oneKey('RO', 'access'), destinationSpec(radiusIndex)],
        since: '3.2.0',
        replacedBy: '`GEOSEARCH` and `GEOSEARCHSTORE`',
        syntax: `${syntax} [STORE key] [STOREDIST key]`,
        run: writing((call) => georadius(call, from, true)),
      },
      {
        ...old,
        name: `${name}_ro`,
        flags: ['readonly'],
        keys: oneKey('RO', 'access'),
        since: '3.2.10',
        replacedBy: '`GEOSEARCH`',
        syntax,
        run: (call) => georadius(call, from, false),
      },
    ]
  }),
]
