/** Machine-level values that a node measures once for the metrics of all its components. */

export interface MachineResources {
  /** The memory that this process may use. */
  readonly memoryTotalBytes: number
  /** Free space on the disk of the store, or NaN if it is unknown. */
  readonly storageFreeBytes: number
}
