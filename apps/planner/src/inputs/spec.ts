/** The definition of an input. The inputs themselves are listed in demand.ts and deployment.ts. */

export interface InputSpec {
  readonly id: string
  readonly unit: string
  readonly label: string
  /** The default value. Without one, the value must come from the user, the backend or the node kind. */
  readonly default?: number
  readonly min: number
  readonly max: number
  readonly isWhole?: true
  /** The flag of `orbit plan` that sets it, without dashes. */
  readonly flag?: string
  /** The question that `orbit plan init` asks for this input. Questions are asked in the order of `inputSpecs`. */
  readonly question?: string
  /** The input is optional, is read by no formula, and is only checked for consistency with the others. */
  readonly isCheckOnly?: true
}

/** The unit and range of a fraction. */
export const share = { unit: '1', min: 0, max: 1 } as const
export const bytesMax = 1e21
export const moneyMax = 1e9
