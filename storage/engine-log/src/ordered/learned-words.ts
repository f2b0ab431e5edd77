/**
 * Word offsets and constants for the arrays of the learned index. learned-pool.ts shows the layout.
 *
 * They form one object that each file destructures into local constants (`const { slotWords } = nodeLayout`), which V8
 * folds into the code. A named import is loaded and checked on every use, which cost 10 to 20% of each search and
 * insert.
 */

export const nodeLayout = {
  // Offsets of the fields in a node header, in 32-bit words. The first two fields are doubles, and count in doubles.
  nodeSlope: 0,
  nodeIntercept: 1,
  nodeBaseHigh: 4,
  nodeBaseLow: 5,
  nodeChunk: 6,
  nodeBase: 7,
  nodeSlots: 8,
  nodePrefixBytes: 9,
  nodePrefix: 10,
  /**
   * The kind of the node's model, which determines how it turns key bytes into a number: `kindNumber`, `kindPlain` (no
   * model) or `kindAlphabet + n`.
   */
  nodeKind: 11,
  nodeCount: 12,
  /** The number of entries at which the node is full. */
  nodeLimit: 13,
  /** How many entries inserts have shifted to make room since the node was last rebuilt. */
  nodeWork: 14,
  /** Counts of inserts after the last entry, and before the first, since the node was last rebuilt. */
  nodeAppended: 15,
  nodePrepended: 16,
  /** The number of entries that the node had when it was last rebuilt. */
  nodeInitialCount: 17,
  nodeNext: 18,
  nodePrevious: 19,
  /** Height above the leaves; 0 for a leaf. */
  nodeLevel: 20,
  /**
   * How well the model fits. An entry's error is the distance from its predicted slot to its actual one. `nodeSteps` is
   * the sum of the errors' bit lengths, which estimates search steps, and `nodeErrorMax` is the largest error.
   */
  nodeSteps: 21,
  nodeErrorMax: 22,
  /** Size of the node's block in words; 0 if it has none or the node was freed. */
  nodeBlockWords: 23,

  /** A node's header starts at word `node << headerShift`, or at double `node << modelShift`. */
  headerShift: 5,
  modelShift: 4,

  // A slot is two words of key bytes (the head: the 8 bytes after the node's prefix), then words a and b. In a leaf, a
  // and b are a record's segment and offset. In a branch, they are the child node and its separator.
  slotWords: 4,
  slotA: 2,
  slotB: 3,

  /**
   * Model kinds. `kindNumber` reads the 8 key bytes as an integer. `kindPlain` has no model and uses binary search.
   * `kindAlphabet + n` reads the bytes as digits of alphabet n (learned-alphabet.ts).
   */
  kindNumber: 0,
  kindPlain: 1,
  kindAlphabet: 2,

  /** No node. Nodes count from 1. */
  noNode: 0,
  /** Id of the empty string (learned-strings.ts). */
  noString: 0,

  headBytes: 8,
  /** The lowest and highest values of a word of key bytes. Such words are stored signed, with the top bit flipped. */
  lowestWord: 0x80000000 | 0,
  highestWord: 0x7fffffff,
}
