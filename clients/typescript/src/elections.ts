/**
 * Learns of a new leader by long polls at the other nodes, which cost the current leader nothing.
 * Silence alone cannot tell a lost leader from a slow one, but an election can.
 */

import type { Connection } from "./connection.js";
import * as pb from "./protocol.js";

const POLL_MS = 60_000;
const MIN_POLL_MS = 1_000; // a node that is down responds immediately

export class SuccessorPolls {
  readonly #polls = new Map<string, Connection>();
  readonly #askedAt = new Map<string, number>();
  #isClosed = false;

  /** `onElected` is called at most once, with a connection to the leader of a term after `term`. */
  constructor(
    private readonly addresses: string[],
    private readonly term: bigint,
    private readonly open: (address: string) => Connection,
    private readonly isOwnCluster: (status: pb.NodeStatusResponse) => boolean,
    private readonly onElected: (leader: Connection, term: bigint) => void,
  ) {}

  /** Polls the nodes that are not being polled already. */
  start(): void {
    const now = performance.now();
    for (const address of this.addresses) {
      if (this.#isClosed || this.#polls.has(address)) continue;
      if (now - (this.#askedAt.get(address) ?? -Infinity) < MIN_POLL_MS) continue;
      this.#askedAt.set(address, now);
      void this.#poll(address)
        .catch(() => undefined) // the next late call tries again
        .finally(() => {
          this.#polls.get(address)?.close();
          this.#polls.delete(address);
        });
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const connection of this.#polls.values()) connection.close();
  }

  /** Only the winner's own response counts, because it also proves that the client can reach it. */
  async #poll(address: string): Promise<void> {
    const connection = this.open(address);
    this.#polls.set(address, connection);
    const method = pb.Cluster.method.nodeStatus;
    for (let afterTerm = this.term; ;) {
      const request = pb.encode(method.input, { brief: true, afterTerm, waitMs: BigInt(POLL_MS) });
      const status = pb.decode(method.output, await connection.call(pb.pathOf(method), request, POLL_MS));
      const { member, leader } = status;
      if (this.#isClosed || !this.isOwnCluster(status) || !leader || !member || member.term <= afterTerm) return;
      if (member.role === "leader") {
        this.#polls.delete(address);
        this.close();
        this.onElected(connection, member.term);
        return;
      }
      afterTerm = member.term; // another node has won, or the same leader again
    }
  }
}
