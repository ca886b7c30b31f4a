// Kademlia's id space as a binary tree (Maymounkov and Mazières, 2002, figure 1). On a line or a ring, two neighbours can
// be far apart by XOR. In the tree, the later two branches part, the nearer their ids are.
import { h } from "./draw.js";

const ID_BITS = 256;
/** The height of a row in the table beside the tree, as in app.css. */
const ROW_PX = 30;

/** A position of the API as a string of 256 bits. */
export const bitsOf = (position) => BigInt(`0x${position}`).toString(2).padStart(ID_BITS, "0");

/** The number of leading bits that two ids have in common. */
export function sharedBits(a, b) {
  let n = 0;
  while (n < ID_BITS && a[n] === b[n]) n++;
  return n;
}

/** The XOR distance as `factor` × 2^`exponent`. Half of all members have the same exponent, so it can't explain a rank. */
export function distance(a, b) {
  const exponent = ID_BITS - 1 - sharedBits(a, b);
  const xor = BigInt(`0b${a}`) ^ BigInt(`0b${b}`);
  return { factor: Number((xor * 100n) >> BigInt(exponent)) / 100, exponent };
}

/** The subtree of some consecutive leaves. `depth` is the bit at which it forks. */
function subtree(leaves) {
  const kind = ["record", "owner"].find((kind) => leaves.some((leaf) => leaf.kind === kind)) ?? "other";
  const depth = sharedBits(leaves[0].bits, leaves.at(-1).bits);
  if (depth === ID_BITS) return { kind, y: leaves[0].y, children: [] };
  const firstOne = leaves.findIndex((leaf) => leaf.bits[depth] === "1");
  const children = [subtree(leaves.slice(0, firstOne)), subtree(leaves.slice(firstOne))];
  return { kind, depth, y: (children[0].y + children[1].y) / 2, children };
}

const deepestFork = (node) => Math.max(node.depth ?? 0, ...node.children.map(deepestFork));

/** The tree with one leaf per row. The leaves are sorted by their `bits`; a `kind` of "record" or "owner" marks a branch. */
export function tree(leaves) {
  const root = subtree(leaves.map((leaf, n) => ({ ...leaf, y: (n + 0.5) * ROW_PX })));
  // One unit of width is one bit.
  const width = deepestFork(root) + 2;
  const paths = { other: "", owner: "", record: "" };
  const addBranch = (fromX, fromY, node) => {
    const x = node.children.length ? node.depth + 1 : width;
    paths[node.kind] += `M${fromX} ${fromY}V${node.y}H${x}`;
    for (const child of node.children) addBranch(x, node.y, child);
  };
  addBranch(0, root.y, root);
  const height = leaves.length * ROW_PX;
  return h(
    "svg.tree",
    { "aria-hidden": "true", height, viewBox: `0 0 ${width} ${height}`, preserveAspectRatio: "none" },
    Object.entries(paths).map(([kind, d]) => h(`path.${kind}`, { d })),
  );
}
