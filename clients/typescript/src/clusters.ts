/**
 * Keeps a client in one cluster. Terms, leaders and member lists differ within a cluster, so only its
 * name, epoch and history ID count. A part that a node does not know or report matches anything.
 */

import { CoordError } from "./errors.js";
import type { NodeStatusResponse as Status } from "./protocol.js";

/** The statuses that have arrived in one round of probes, by address. */
export type Answers = ReadonlyMap<string, Status>;

interface Identity {
  name: string;
  /** Empty if the cluster was never restored. Epochs begin with the time of the restore. */
  epoch: string | undefined;
  historyId: string;
}

function identityOf({ clusterId, epoch, historyId = "", member, onHold }: Status): Identity {
  // Nodes of 0.9.0 report their epoch only in a full status, which alone sets `reachable`.
  const hasJoined = member?.reachable && member.appliedIndex && member.role !== "learner" && !onHold;
  return { name: clusterId, epoch: epoch || historyId || hasJoined ? epoch : undefined, historyId };
}

function differ(one: Identity, other: Identity): boolean {
  if (one.name !== other.name) return true;
  if (one.epoch === undefined || other.epoch === undefined) return false;
  if (one.epoch || other.epoch) return one.epoch !== other.epoch;
  return Boolean(one.historyId && other.historyId) && one.historyId !== other.historyId;
}

function completed(one: Identity, other: Identity): Identity {
  return { name: one.name, epoch: one.epoch ?? other.epoch, historyId: one.historyId || other.historyId };
}

function describe({ name, epoch, historyId }: Identity): string {
  if (epoch) return `"${name}" (restored, epoch ${epoch})`;
  return historyId ? `"${name}" (history ${historyId})` : `"${name}"`;
}

export class OwnCluster {
  #own: Identity | undefined;
  #mixed: CoordError | undefined;
  /** The addresses at which this cluster has answered. */
  readonly #addresses = new Set<string>();

  /** Returns whether a cluster has been chosen, and the node may belong to it. */
  includes(status: Status): boolean {
    return this.#own !== undefined && !differ(this.#own, identityOf(status));
  }

  /** Throws, for the rest of the client's life, if it has found several clusters with leaders at its start. */
  checkIsOne(): void {
    if (this.#mixed) throw this.#mixed;
  }

  /** Throws unless calls may go to this node. Unless `includes` holds, give the other nodes time to answer first. */
  admit(address: string, status: Status, answers: Answers): void {
    const found = identityOf(status);
    let own = (this.#own ??= this.#choose(answers));
    if (differ(own, found) && status.leader && this.#isReplaced(own, found, address, answers)) {
      own = found;
      this.#addresses.clear();
    }
    if (differ(own, found)) {
      const message = `it belongs to cluster ${describe(found)}, but this client uses cluster ${describe(own)}`;
      throw new CoordError("UNREACHABLE", message);
    }
    this.#own = status.member?.role === "leader" ? completed(own, found) : own;
    this.#addresses.add(address);
  }

  #choose(answers: Answers): Identity {
    const clusters: { identity: Identity; addresses: string[] }[] = [];
    for (const [address, status] of answers) {
      if (!status.leader) continue;
      const identity = identityOf(status);
      const known = clusters.find((one) => !differ(one.identity, identity));
      if (known) known.identity = completed(known.identity, identity);
      if (known) known.addresses.push(address);
      else clusters.push({ identity, addresses: [address] });
    }
    if (clusters.length > 1) {
      const listed = clusters.map((one) => `${describe(one.identity)} at ${one.addresses.join(", ")}`).join("; ");
      const advice = "List the nodes of only one cluster, or stop the others, and restart this client";
      this.#mixed ??= new CoordError(
        "MIXED_CLUSTERS",
        `the endpoints belong to different clusters: ${listed}. ${advice}`,
      );
    }
    this.checkIsOne();
    if (!clusters[0]) throw new CoordError("NO_LEADER", "no node that has responded knows a leader");
    return clusters[0].identity;
  }

  /** Returns whether a cluster has taken this one's place: by a restore, or by a new founding at its addresses. */
  #isReplaced(own: Identity, found: Identity, address: string, answers: Answers): boolean {
    const left = [...answers.values()].filter((status) => this.includes(status));
    if (own.name !== found.name || left.some((status) => status.leader)) return false;
    const tookAddress = this.#addresses.has(address);
    const isRestored = (found.epoch ?? "") > (own.epoch ?? "");
    return isRestored ? tookAddress || !left.length : tookAddress && !left.length;
  }
}
