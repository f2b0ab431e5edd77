/**
 * Importance sampling of one partition, for events too rare to appear in runs of the whole cluster.
 *
 * A partition's replicas are on different nodes that fail independently, so only those nodes need simulating, and by
 * symmetry the result holds for every partition. Each path (one simulated history) is drawn with inflated failure rates
 * and weighted by its likelihood ratio. The techniques are:
 * - Forcing: the first failure is made likely to occur within the simulated period.
 * - Balanced failure biasing: while replicas are down, the next failure is made likely to occur before they recover,
 *   with losses and restarts equally likely. For both, see Shahabuddin, Importance Sampling for the Simulation of
 *   Highly Reliable Markovian Systems, Management Science 40 (1994); Nicola, Shahabuddin and Nakayama, Techniques for
 *   Fast Simulation of Models of Highly Dependable Systems, IEEE Transactions on Reliability 50 (2001).
 * - Defensive mixture: one path in five is drawn with the true rates, and weights are computed for the mixture. No
 *   weight then exceeds five, so the result is never worse than plain simulation with a fifth of the paths. See
 *   Hesterberg, Weighted Average Importance Sampling and Defensive Mixture Distributions, Technometrics 37 (1995).
 */

import type { Random } from '@orbitkv/base'
import {
  type ClusterModel,
  copySeconds,
  failuresPerSecond,
  horizonSeconds,
  lostSecondsMean,
  nodeCountAt,
  upgradeStartsSeconds,
  yearSeconds,
} from './model.ts'
import { placeOnePartition } from './placement.ts'
import { measures, Replicas, type Situation } from './replicas.ts'
import { type Estimate, exponential, meanInterval, unit } from './statistics.ts'

const plainShare = 0.2

export interface RareEstimates {
  /** The probability that a given partition is lost within the simulated period. */
  readonly loss: Estimate
  /** For each of `measures`: the fraction of time that a partition is unavailable. */
  readonly unavailability: readonly Estimate[]
  /** The number of sampled histories that lost the partition. The confidence interval is unreliable below about 30. */
  readonly lossPaths: number
}

export interface RareOptions {
  readonly random: Random
  readonly paths: number
  /** `plain` uses only the true failure rates, as a reference for the biased sampling. */
  readonly sampling?: 'biased' | 'plain'
}

/** Estimates loss and unavailability for one partition, each from `options.paths` independent paths. */
export function estimatePartition(model: ClusterModel, options: RareOptions): RareEstimates {
  const loss = new Sum()
  const unavailable = measures.map(() => new Sum())
  drawPaths(lossesOnly(model), options, (replicas, weight) => loss.add(replicas.lostPartitions > 0 ? weight : 0))
  drawPaths(model, options, ({ partitionSeconds }, weight) => {
    for (const [measure, sum] of unavailable.entries())
      sum.add((weight * partitionSeconds[measure]!) / horizonSeconds(model))
  })
  const canLose = failuresPerSecond(model) * model.permanentShare > 0
  const canFail = failuresPerSecond(model) > 0 || model.upgradesPerYear > 0
  return {
    loss: loss.estimate(options.paths, canLose),
    unavailability: unavailable.map((sum) => sum.estimate(options.paths, canFail)),
    lossPaths: loss.hits,
  }
}

/**
 * Returns the model without restarts and upgrades. They do not affect data loss, and omitting them lets more simulated
 * histories reach a loss.
 */
const lossesOnly = (model: ClusterModel): ClusterModel => ({
  ...model,
  nodeFailuresPerMonth: model.nodeFailuresPerMonth * model.permanentShare,
  permanentShare: 1,
  upgradesPerYear: 0,
  hasLeaders: false,
})

function drawPaths(
  model: ClusterModel,
  { random, paths, sampling = 'biased' }: RareOptions,
  note: (replicas: Replicas, weight: number) => void,
): void {
  const partition = new PartitionPaths(model, random)
  for (let path = 0; path < paths; path++) {
    const weight = partition.draw(sampling)
    note(partition.replicas, weight)
  }
}

class Sum {
  hits = 0
  #sum = 0
  #sumOfSquares = 0

  add(value: number): void {
    if (value > 0) this.hits++
    this.#sum += value
    this.#sumOfSquares += value * value
  }

  /**
   * Returns the mean with its confidence interval. If the event never occurred, the upper bound is `3 / paths` (the
   * rule of three) times the largest possible weight.
   */
  estimate(paths: number, isPossible: boolean): Estimate {
    const method = 'importance sampling'
    if (this.hits === 0) return { value: 0, low: 0, high: isPossible ? Math.min(1, 3 / paths / plainShare) : 0, method }
    const { mean, halfWidth } = meanInterval(this.#sum, this.#sumOfSquares, paths)
    return { value: mean, low: Math.max(0, mean - halfWidth), high: Math.min(1, mean + halfWidth), method }
  }
}

/** The rates per second of replica losses and node restarts. They are constant between events. */
interface Hazard {
  readonly losses: number
  readonly restarts: number
}

const totalOf = ({ losses, restarts }: Hazard): number => losses + restarts

class PartitionPaths {
  readonly replicas: Replicas
  readonly #model: ClusterModel
  readonly #random: Random
  readonly #horizon: number
  readonly #lossRate: number
  readonly #restartRate: number
  readonly #failuresExpected: number
  readonly #upgradesExpected: number
  /** The longest time by which a data loss, or a restart, can precede an upgrade and still overlap it. */
  readonly #lossReach: number
  readonly #restartReach: number

  constructor(model: ClusterModel, random: Random) {
    this.#model = model
    this.#random = random
    this.#horizon = horizonSeconds(model)
    this.#lossRate = failuresPerSecond(model) * model.permanentShare
    this.#restartRate = failuresPerSecond(model) - this.#lossRate
    this.#failuresExpected = Math.max(1, failuresPerSecond(model) * model.replicationFactor * this.#horizon)
    this.#upgradesExpected = Math.max(
      1,
      (model.replicationFactor * model.upgradesPerYear * this.#horizon) / yearSeconds,
    )
    const isFixed = model.durations === 'fixed'
    const lostSecondsMax = model.detectionSeconds + copySeconds(model, model.nodeCount)
    // 95% of an exponential distribution lies below three times its mean.
    this.#lossReach = isFixed ? lostSecondsMax : 3 * lostSecondsMean(model, model.nodeCount)
    this.#restartReach = (isFixed ? 1 : 3) * model.restartSeconds
    const placement = placeOnePartition(model.replicationFactor)
    this.replicas = new Replicas(model, placement, model.replicationFactor, random)
  }

  /**
   * Simulates one path and returns its weight. The weighted mean over paths is an unbiased estimate for the true rates.
   */
  draw(sampling: 'biased' | 'plain'): number {
    if (sampling === 'plain') {
      this.#run('plain')
      return 1
    }
    const logRatio = this.#run(unit(this.#random) < plainShare ? 'plain' : 'biased')
    return 1 / (plainShare + (1 - plainShare) * Math.exp(-logRatio))
  }

  /**
   * Simulates one history with the true (`plain`) or the inflated (`biased`) failure rates. Returns its log likelihood
   * ratio: its density under the true rates over that under the inflated rates.
   */
  #run(sampling: 'biased' | 'plain'): number {
    const upgrades = this.#drawUpgrades()
    this.replicas.reset()
    let logRatio = 0
    let nextUpgrade = 0
    let at = 0
    while (at < this.#horizon) {
      const upgrade = upgrades[nextUpgrade]
      const upgradeAt = upgrade?.at ?? Infinity
      const situation = this.replicas.situation(at)
      const change = Math.min(this.#horizon, situation.nextEnd, this.#nextBoundary(at, upgradeAt))
      const plain = this.#plainHazard(situation)
      const biased = this.#biasedHazard(situation, plain, at, upgradeAt)
      const drawn = sampling === 'plain' ? plain : biased
      const failureAt = at + exponential(this.#random, 1 / totalOf(drawn))
      const until = Math.min(change, failureAt)
      logRatio += (totalOf(biased) - totalOf(plain)) * (until - at)
      at = until
      if (failureAt < change) {
        const isLoss = unit(this.#random) * totalOf(drawn) < drawn.losses
        logRatio += Math.log(isLoss ? plain.losses / biased.losses : plain.restarts / biased.restarts)
        this.#fail(isLoss, at)
      } else if (upgrade !== undefined && at === upgradeAt) {
        this.replicas.upgrade(upgrade.node, at)
        nextUpgrade++
      }
    }
    return logRatio
  }

  /** The next time at which the upgrade starts, or becomes close enough for a failure to overlap it. */
  #nextBoundary(at: number, upgradeAt: number): number {
    const [one, other] = [upgradeAt - this.#lossReach, upgradeAt - this.#restartReach]
    return Math.min(upgradeAt, one > at ? one : Infinity, other > at ? other : Infinity)
  }

  /**
   * Fails a random node that has not already failed in this way. With one partition, node and replica indexes are
   * equal.
   */
  #fail(isLoss: boolean, at: number): void {
    const { replicas } = this
    const canFail = (node: number) => (isLoss ? !replicas.isLost(node, at) : !replicas.isRestarting(node, at))
    let node = this.#random.below(this.#model.replicationFactor)
    while (!canFail(node)) node = this.#random.below(this.#model.replicationFactor)
    if (isLoss) replicas.lose(node, at)
    else replicas.restart(node, at)
  }

  #plainHazard({ present, running }: Situation): Hazard {
    return { losses: present * this.#lossRate, restarts: running * this.#restartRate }
  }

  /**
   * Returns the inflated failure rates. They are raised most while the partition is vulnerable, because a replica is
   * down or an upgrade is near. If such a period is expected n times in a history, each one gets about 1/n extra
   * failures. A failure can precede or follow the start of an upgrade, so rates are raised both before and during one.
   */
  #biasedHazard({ away, unplanned, lastEnd }: Situation, plain: Hazard, at: number, upgradeAt: number): Hazard {
    // Split the bias equally between losses and restarts, unless only one of them is possible.
    const part = this.#lossRate > 0 && this.#restartRate > 0 ? 0.5 : 1
    let losses = (1.5 * part) / this.#horizon
    let restarts = losses
    if (unplanned > 0) {
      const wait = (lastEnd - at) * (away === 1 ? this.#failuresExpected : 1)
      losses = restarts = (Math.LN2 * part) / wait
    } else {
      const { upgradeRestartSeconds } = this.#model
      const near = (reach: number) =>
        away > 0 || upgradeAt - at <= reach ? part / (this.#upgradesExpected * (reach + upgradeRestartSeconds)) : 0
      losses = Math.max(losses, near(this.#lossReach))
      restarts = Math.max(restarts, near(this.#restartReach))
    }
    return {
      losses: plain.losses === 0 ? 0 : Math.max(plain.losses, losses),
      restarts: plain.restarts === 0 ? 0 : Math.max(plain.restarts, restarts),
    }
  }

  /** Draws the times at which each replica's node is upgraded, from a random position in the upgrade order. */
  #drawUpgrades(): { at: number; node: number }[] {
    const { replicationFactor, upgradeNodesAtOnce, upgradeRestartSeconds } = this.#model
    const upgrades: { at: number; node: number }[] = []
    for (const start of upgradeStartsSeconds(this.#model, unit(this.#random))) {
      const nodeCount = nodeCountAt(this.#model, Math.max(0, start) + 1)
      const taken: number[] = []
      while (taken.length < replicationFactor) {
        const index = this.#random.below(nodeCount)
        if (!taken.includes(index)) taken.push(index)
      }
      for (const [node, index] of taken.entries()) {
        const batch = Math.floor(index / upgradeNodesAtOnce)
        upgrades.push({ at: start + batch * upgradeRestartSeconds, node })
      }
    }
    return upgrades.filter(({ at }) => at >= 0 && at < this.#horizon).sort((one, other) => one.at - other.at)
  }
}
