/** `orbitkv` and `orbitkv/orders` both export this name. A program can `export *` from both only if it has one declaration. */

/** The options of a read. A store takes `at`, and the order store takes `consistency`. */
export interface ReadOptions {
  /** Selects a past state, by revision or by time. A time selects the state after the last write at or before it. */
  readonly at?: number | Date
  /** `eventual` lets any replica of the orders answer. Default: `strong`. */
  readonly consistency?: 'strong' | 'eventual' | undefined
}
