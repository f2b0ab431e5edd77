/**
 * The one verdict on a node's health. Leadership, votes, replacement, readiness, status and metrics all read it.
 * Design: docs/decisions/health.md
 *
 * A node judges itself from its own tests and its peers' vitals. Each worker publishes its findings in shared memory,
 * and the worst of them is the verdict. No safety property depends on the verdict.
 */

import { formatDuration } from '@orbitkv/base'
import { electionTicks, isQuorum, nodeOf, type Replica, type ReplicaSet, votersOf } from '@orbitkv/replication'
import { DiskMonitor } from '@orbitkv/runtime'
import type { Peer } from '@orbitkv/transport'
import { type ClusterClient, voterNodes } from '../client.ts'
import type { GuardedClock } from '../guarded-clock.ts'
import type { NodeOptions } from '../options.ts'
import type { Reach } from '../reach.ts'
import type { Workers } from '../workers.ts'
import { CoordinatorTest } from './coordinator-test.ts'
import { crashLoop } from './crashes.ts'
import { DiskHealth } from './disk-health.ts'
import { DiskTest } from './disk-test.ts'
import type { PeerWatch, Vitals } from './peer-watch.ts'
import { Probation } from './probation.ts'
import {
  type Finding,
  type NodeProblem,
  onlyIn,
  packVerdict,
  restartFindings,
  type Standing,
  unpackVerdict,
  worstStanding,
} from './problems.ts'
import type { Health } from './server-health.ts'
import { SpaceCheck } from './space-check.ts'

export interface Verdict {
  readonly standing: Standing
  /** Why the node is not sound. */
  readonly reason: string | undefined
  readonly problems: readonly NodeProblem[]
}

/** The other parts of the worker that the verdict draws on. */
export interface HealthSources {
  readonly client: ClusterClient
  readonly workers: Workers
  readonly watch: PeerWatch
  readonly storeClock: GuardedClock
  /** This worker's replicas by shard, including those that are not open. */
  readonly replicas: ReadonlyMap<number, { readonly replica: Replica }>
  readonly reach: Reach
  /** The error that shows that the coordinator has lost records. */
  readonly outdated: () => Error | undefined
  /** How many processes in a row crashed before this one. */
  readonly crashes: () => number
}

const diskTestTicks = electionTicks / 2
/** A worker with more replicas than this checks their space less often than it tests the disk. */
const spaceChecksPerTest = 128
/** These problems result from earlier trouble, so they do not count as new trouble. */
const probationKinds: readonly NodeProblem['kind'][] = ['unstable', 'crash-loop']
/** A worker that is short of CPU is late for its own syncs and its peers' probes, and would find these problems. */
const timingKinds: readonly NodeProblem['kind'][] = ['disk-hung', 'disk-slow', 'link']
/** A worker is short of CPU while its last ticks, an election timeout's worth, have taken this many times as long. */
const starvedFactor = 2
/** The problems that have a log message of their own. */
const startEvents: Partial<Record<NodeProblem['kind'], string>> = {
  clock: "the clock differs from the cluster's; this node will not lead until it is corrected",
  'cut-off': 'cut off from a majority of the nodes; clients are sent away',
}

export class NodeHealth implements Health {
  /** The verdict as of the last tick. */
  verdict: Verdict = { standing: 'sound', reason: undefined, problems: [] }
  /** The node has been stopped for `replaceAfterMs` since it was last sound. Its replicas are to be replaced. */
  isLost = false
  readonly coordinatorTest: CoordinatorTest
  readonly #options: NodeOptions
  readonly #sources: HealthSources
  readonly #diskTest: DiskTest
  readonly #disk: DiskHealth
  readonly #probation = new Probation()
  #ticks = 0
  #stoppedTicks = 0
  #hasLostQuorum = false
  readonly #space = new SpaceCheck()
  /** The monotonic times of the last ticks, oldest first. */
  readonly #tickTimesMs: number[] = []
  #isTestDue = false
  #tickedAtMs: number | undefined
  /** The last time that this worker had any trouble, however slight, on the monotonic clock. */
  #troubledAtMs = 0

  constructor(options: NodeOptions, sources: HealthSources) {
    const { clock, storage, path, electionTimeoutMs, diskMonitor: monitor = new DiskMonitor({ clock }) } = options
    const { workers, watch } = sources
    this.#options = options
    this.#sources = sources
    this.coordinatorTest = new CoordinatorTest(options.coordinator)
    this.#diskTest = new DiskTest(storage.disk, clock, `${path}/disk-test-${workers.index}`)
    this.#disk = new DiskHealth({ clock, electionTimeoutMs, test: this.#diskTest, monitor, watch })
  }

  /** The figures that peers compare themselves with. Undefined until the node serves. */
  get vitals(): Vitals | undefined {
    if (this.#ticks === 0) return undefined
    return { ...this.#disk.vitals, calmMs: this.#options.clock.monotonic() - this.#troubledAtMs }
  }

  get problems(): readonly NodeProblem[] {
    return this.verdict.problems
  }

  /** Why clients should use another node. Trouble that most nodes share does not count. */
  notReady(): string | undefined {
    const { standing, reason, problems } = this.verdict
    if (standing === 'stopped') return reason
    const link = this.#probation.isRecovering ? problems.find(({ kind }) => kind === 'link') : undefined
    return link?.text ?? this.#sources.reach.notReady()
  }

  /** Why this node's replica of a shard would make a poor leader (rule 9). */
  obstacle(shard: number, set: ReplicaSet): string | undefined {
    const isLinked = (voter: string): boolean => {
      const peer = this.#peerOf(nodeOf(voter), shard)
      return peer === undefined || !this.#sources.watch.isInDoubt(peer)
    }
    const hasQuorum = set.members.length === 0 || isQuorum(set, votersOf(set).filter(isLinked))
    return this.verdict.reason ?? (hasQuorum ? undefined : 'it has no two-way link to a majority')
  }

  /**
   * `wasBusy` means that the worker spent the time since the last tick on work that it announced to its peers. With
   * `isDormant`, none of its replicas needs this tick, and a worker without problems does not look for any.
   */
  tick(wasBusy: boolean, isDormant = false): void {
    const { electionTimeoutMs, replaceAfterMs } = this.#options
    const isDiskDue = ++this.#ticks === 1 || this.#ticks % diskTestTicks === 0
    // If a test overruns its interval, the next starts as soon as it ends, so a very slow disk is still found early.
    this.#isTestDue ||= isDiskDue
    if (this.#isTestDue && !this.#diskTest.isRunning) {
      this.#isTestDue = false
      this.#diskTest.start()
    }
    if (this.#tickTimesMs.push(this.#options.clock.monotonic()) > electionTicks + 1) this.#tickTimesMs.shift()
    const spaceTicks = diskTestTicks * Math.ceil((this.#sources.replicas.size + 1) / spaceChecksPerTest)
    if (this.#ticks === 1 || this.#ticks % spaceTicks === 0) this.#checkSpace({ isWhole: false })
    const before = this.verdict
    const isCalm = isDormant && before.problems.length === 0 && !this.#diskTest.isRunning
    const findings = isCalm ? [] : this.findings({ checksSpace: false })
    this.#noteTrouble(findings, wasBusy)
    this.verdict = this.#combine(findings)
    const { standing } = this.verdict
    if (standing === 'sound') this.#stoppedTicks = 0
    else if (standing === 'stopped') this.#stoppedTicks++
    this.isLost = (this.#stoppedTicks * electionTimeoutMs) / electionTicks > replaceAfterMs
    if (this.#sources.workers.index === 0) this.#reportChanges(before.problems)
  }

  /** Records that a leader stepped down for lack of a quorum. That is trouble even if the links recover at once. */
  noteLostQuorum(): void {
    this.#hasLostQuorum = true
  }

  close(): Promise<void> {
    return this.#diskTest.close()
  }

  /** What this worker finds now. The check of free space costs a system call for each replica. */
  findings({ checksSpace = true } = {}): Finding[] {
    const { replicas, storeClock, reach, outdated } = this.#sources
    const findings: (Finding | undefined)[] = []
    const lostRecords = outdated()
    if (lostRecords) findings.push({ kind: 'coordinator-outdated', text: lostRecords.message, standing: 'sound' })
    const wrongClock = clockProblem(storeClock)
    if (wrongClock) findings.push({ kind: 'clock', text: wrongClock, standing: 'suspect' })
    if (checksSpace) this.#checkSpace({ isWhole: true })
    let holdsUpCommits = false
    for (const [shard, { replica }] of replicas) {
      holdsUpCommits ||= replica.leader?.progress.isDiskStalled === true
      if (replica.damage === undefined) continue
      const text = `its replica of shard ${shard} is damaged: ${replica.damage}`
      findings.push({ kind: 'damaged', text, standing: 'sound' })
    }
    findings.push(...this.#space.findings, ...restartFindings(this.#options.restartProblem?.()))
    findings.push(this.#disk.judge(holdsUpCommits), this.coordinatorTest.finding, this.#relapses(), this.#crashLoop())
    if (this.#ticks === 0 || !reach.isCutOff) findings.push(this.#brokenLinks() ?? this.#cutLinks())
    else findings.push({ kind: 'cut-off', text: 'it is cut off from a majority of the nodes', standing: 'sound' })
    return this.#allowForStarvation(findings.filter((finding) => finding !== undefined))
  }

  #checkSpace(options: { readonly isWhole: boolean }): void {
    const replicas = Array.from(this.#sources.replicas.values(), ({ replica }) => replica)
    const stores = replicas.flatMap((replica) => (replica.isHealthy ? replica.store : []))
    this.#space.run(stores, options)
  }

  /** Gives the true cause in place of the findings that lateness explains. */
  #allowForStarvation(findings: Finding[]): Finding[] {
    const tookMs = this.#tickTimesMs.at(-1)! - this.#tickTimesMs[0]
    if (!(tookMs >= starvedFactor * this.#options.electionTimeoutMs)) return findings
    const others = findings.filter(({ kind }) => !timingKinds.includes(kind))
    if (others.length === findings.length) return findings
    return [
      ...others,
      { kind: 'starved', text: 'it is short of CPU, and so answers and syncs late', standing: 'suspect' },
    ]
  }

  /** A peer that does not answer at all may simply be down, which is not this node's problem. */
  #brokenLinks(): Finding | undefined {
    const impaired = this.#sources.watch.missingMajority.filter((node) => this.#sources.watch.hasJustAnswered(node))
    if (impaired.length === 0) return undefined
    const text = `its links to ${impaired.join(', ')} lose large packets or work in one direction only`
    return { kind: 'link', text, standing: 'suspect' }
  }

  /** Either end may be at fault, so neither is suspect. */
  #cutLinks(): Finding | undefined {
    const cuts = this.#sources.watch.cutLinks.map(({ node, witness }) => `${node}, which ${witness} reaches`)
    return cuts.length === 0
      ? undefined
      : { kind: 'link', text: `it cannot reach ${cuts.join(', or ')}`, standing: 'sound' }
  }

  #relapses(): Finding | undefined {
    const { isUnstable, incidents, cause } = this.#probation
    if (!isUnstable) return undefined
    return { kind: 'unstable', text: `it has failed ${incidents} times lately; last, ${cause}`, standing: 'suspect' }
  }

  #crashLoop(): Finding | undefined {
    const problem = crashLoop(this.#sources.crashes(), (this.#ticks * this.#options.electionTimeoutMs) / electionTicks)
    return problem && { ...problem, standing: 'suspect' }
  }

  #noteTrouble(findings: readonly Finding[], wasBusy: boolean): void {
    const { clock, electionTimeoutMs } = this.#options
    const nowMs = clock.monotonic()
    const sinceBootMs = clock.sinceBoot?.() ?? nowMs
    const frozenMs = wasBusy ? 0 : sinceBootMs - (this.#tickedAtMs ?? sinceBootMs)
    this.#tickedAtMs = sinceBootMs
    let cause = findings.find(({ kind, standing }) => standing !== 'sound' && !probationKinds.includes(kind))?.text
    if (this.#hasLostQuorum || this.#sources.watch.missingMajority.length > 0)
      cause ??= 'it lost its links to a majority'
    this.#hasLostQuorum = false
    if (frozenMs >= electionTimeoutMs) cause ??= `it froze for ${formatDuration(frozenMs)}`
    // A shorter freeze is not an incident. It still resets `calmMs`, so that peers which froze at the same time for a
    // little longer do not blame themselves.
    if (cause !== undefined || frozenMs >= electionTimeoutMs / 2 || this.#ticks === 1) this.#troubledAtMs = nowMs
    // Trouble is noticed up to an election timeout after it began.
    const trouble = cause === undefined ? undefined : { cause, startedAtMs: nowMs - frozenMs - electionTimeoutMs }
    this.#probation.tick(trouble, (sinceMs) =>
      this.#sources.watch.holdsForMost(({ calmMs }, askedAtMs) => askedAtMs - calmMs < sinceMs),
    )
  }

  /** Publishes this worker's findings, and joins them with those of the others. */
  #combine(findings: readonly Finding[]): Verdict {
    const { state, index, count } = this.#sources.workers
    const reasons: Pick<Finding, 'standing' | 'text'>[] = [...findings]
    const { isRecovering, isUnstable } = this.#probation
    if (isRecovering || isUnstable) reasons.push({ standing: 'suspect', text: 'it has only just recovered' })
    state.setVerdict(index, packVerdict(worstStanding(reasons), findings))
    const problems = findings.map(({ kind, text }): NodeProblem => ({ kind, text }))
    for (let worker = 0; worker < count; worker++) {
      if (worker === index || state.verdictOf(worker) === 0) continue
      const { standing, kinds } = unpackVerdict(state.verdictOf(worker))
      const text = `its worker ${worker} reports ${kinds.join(', ') || 'a recent failure'}`
      reasons.push({ standing, text })
      for (const kind of kinds) if (!problems.some((problem) => problem.kind === kind)) problems.push({ kind, text })
    }
    const standing = worstStanding(reasons)
    const reason = standing === 'sound' ? undefined : reasons.find((one) => one.standing === standing)!.text
    return { standing, reason, problems }
  }

  #reportChanges(before: readonly NodeProblem[]): void {
    const { report } = this.#options
    const { problems } = this.verdict
    for (const { kind, text } of onlyIn(problems, before)) {
      const offset = kind === 'clock' && { offsetMs: Math.round(this.#sources.storeClock.offsetMs) }
      report('warn', startEvents[kind] ?? `this node has a problem: ${text}`, { kind, ...offset })
    }
    for (const { kind } of onlyIn(before, problems)) {
      report('info', kind === 'clock' ? "the clock agrees with the cluster's again" : 'a problem has ended', { kind })
    }
  }

  /** The peer workers that run the other voters of this worker's shards. */
  partners(): Peer[] {
    return [...this.#sources.replicas].flatMap(([shard, { replica }]) =>
      replica.isOpen ? voterNodes(replica.currentFence).flatMap((node) => this.#peerOf(node, shard) ?? []) : [],
    )
  }

  /** Returns undefined for this node itself, and for a node without a record. */
  #peerOf(node: string, shard: number): Peer | undefined {
    const { client } = this.#sources
    const isOther = node !== this.#options.nodeId && client.metadata.get('nodes', node) !== undefined
    return isOther ? client.peer(node, client.workerOf(node, shard)) : undefined
  }
}

function clockProblem({ offsetMs }: GuardedClock): string | undefined {
  if (offsetMs === 0) return undefined
  return `its clock is ${Math.round(Math.abs(offsetMs) / 1000)} s ${offsetMs > 0 ? 'ahead of' : 'behind'} the cluster's`
}
