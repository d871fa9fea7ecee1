/** Finds the leader, and retries requests until they are answered. */

import { setTimeout as sleep } from "node:timers/promises";
import { OwnCluster } from "./clusters.js";
import { Connection, learnRoots } from "./connection.js";
import { type Access, fingerprintIn } from "./credentials.js";
import { SuccessorPolls } from "./elections.js";
import { CoordError } from "./errors.js";
import * as pb from "./protocol.js";
import { proxyFor } from "./proxies.js";
import { staysAwake, within } from "./scope.js";

const OTHER_NODE = ["UNREACHABLE", "NO_LEADER", "NOT_LEADER", "SHUTTING_DOWN", "WRITES_BLOCKED"];
const RETRYABLE = [...OTHER_NODE, "BUSY", "DISK_FULL", "LOG_TOO_LARGE", "OUTCOME_UNKNOWN", "DEADLINE"];
const LEADER_GRACE_MS = 200;
const COMPARE_WAIT_MS = 250; // for the other endpoints, before the client chooses its cluster
const REPLACE_WAIT_MS = 1_000; // for the nodes of its cluster, before it considers them gone
const LATE_AFTER_MS = 200; // less than an election takes

export function isRetryable(error: unknown): boolean {
  // A session holds a limited number of unacknowledged responses, until its oldest request ends.
  return (
    error instanceof CoordError && (RETRYABLE.includes(error.reason) || error.metadata.field === "header.acked_below")
  );
}

export interface CallOptions {
  /** How long the node may hold the request before it responds. */
  waitMs?: number;
  /** How long to retry. */
  timeoutMs?: number;
  metadata?: Record<string, string>;
}

export class Transport {
  #current: Connection | undefined;
  #successors: SuccessorPolls | undefined;
  #connecting: Promise<Connection> | undefined;
  readonly #cluster = new OwnCluster();
  #hasCluster = false;
  #roots: string;
  #isClosed = false;
  /** Called for every failed attempt that is retried. */
  onRetry: (error: CoordError) => void = () => undefined;

  /** A node that does not respond within `patienceMs` is considered unreachable. */
  constructor(
    readonly access: Access,
    readonly timeoutMs: number,
    private readonly patienceMs = 5_000,
  ) {
    this.#roots = access.tls?.ca ?? "";
  }

  /** Sends the same bytes until there is an answer, so a retry keeps its session and sequence. */
  call<Q extends pb.Message, R extends pb.Message>(
    method: pb.Method<Q, R>,
    request: pb.Init<Q>,
    { waitMs = 0, timeoutMs = this.timeoutMs, metadata }: CallOptions = {},
  ): Promise<pb.Decoded<R>> {
    // The timers of a request do not belong to the handler that makes it.
    const reply = within(undefined, async () => {
      const data = pb.encode(method.input, request);
      const deadline = performance.now() + waitMs + timeoutMs;
      let mayHaveApplied = false;
      for (let pauseMs = 20; ; pauseMs = Math.min(2 * pauseMs, 500)) {
        let connection: Connection | undefined;
        let late: NodeJS.Timeout | undefined;
        try {
          connection = await this.connect();
          if (!waitMs) late = setTimeout(() => this.#successors?.start(), LATE_AFTER_MS);
          return pb.decode(method.output, await connection.call(pb.pathOf(method), data, waitMs, metadata));
        } catch (error) {
          if (!(error instanceof CoordError)) throw error;
          if (connection && !error.definite) mayHaveApplied = true;
          if (OTHER_NODE.includes(error.reason)) connection?.close();
          if (!isRetryable(error) || performance.now() + pauseMs > deadline) {
            // The rejection of a request itself is also the answer to its earlier copies.
            const isAnswer = !isRetryable(error) && !["SESSION_NOT_FOUND", "CLOSED"].includes(error.reason);
            const definite = isAnswer ? error.definite : !mayHaveApplied;
            throw new CoordError(error.reason, error.message, error.metadata, definite);
          }
          this.onRetry(error);
        } finally {
          clearTimeout(late);
        }
        await sleep(pauseMs * (0.5 + Math.random() / 2));
      }
    });
    return staysAwake(reply);
  }

  async connect(): Promise<Connection> {
    while (!this.#isClosed) {
      if (this.#current?.isUsable) return this.#current;
      await (this.#connecting ??= this.#choose().finally(() => (this.#connecting = undefined)));
    }
    this.close();
    throw new CoordError("CLOSED", "the client is closed");
  }

  close(): void {
    this.#isClosed = true;
    this.#successors?.close();
    this.#current?.close();
  }

  /** Makes this the current connection, until it fails or another node is elected after `term`. */
  #use(connection: Connection, term: bigint): Connection {
    this.#successors = new SuccessorPolls(
      this.access.endpoints.filter((address) => address !== connection.address),
      term,
      (address) => this.#open(address),
      (status) => this.#cluster.includes(status),
      (successor, laterTerm) => {
        this.#use(successor, laterTerm);
        connection.close(); // its calls are retried
      },
    );
    return (this.#current = connection);
  }

  #open(address: string): Connection {
    return new Connection(address, this.access, this.#roots, this.patienceMs);
  }

  /** Asks all nodes concurrently. The leader is preferred, but a follower forwards requests to it. */
  async #choose(): Promise<Connection> {
    this.#successors?.close();
    this.#cluster.checkIsOne();
    const opened: Connection[] = [];
    let isDecided = false;
    const answers = new Map<string, pb.NodeStatusResponse>();
    const ask = async (address: string) => {
      if (fingerprintIn(this.access.token) && !this.access.tls?.ca) {
        this.#roots = await learnRoots(address, this.access, this.#roots, this.patienceMs);
      }
      if (isDecided) throw new CoordError("CLOSED", "another node was chosen");
      const connection = this.#open(address);
      opened.push(connection);
      const status = await connection.unary(pb.Cluster.method.nodeStatus, {});
      answers.set(address, status);
      return { connection, status };
    };
    const asked = this.access.endpoints.map(ask);
    const probe = async (asking: (typeof asked)[number]) => {
      const { connection, status } = await asking;
      const { member, leader } = status;
      if (!this.#cluster.includes(status)) {
        const waitMs = this.#hasCluster ? REPLACE_WAIT_MS : COMPARE_WAIT_MS;
        await Promise.race([Promise.allSettled(asked), sleep(waitMs, undefined, { ref: false })]);
      }
      // The only endpoint of a new client needs no comparison, and explains best why it has no leader.
      if (leader || this.#hasCluster || asked.length > 1) {
        this.#cluster.admit(connection.address, status, answers);
        this.#hasCluster = true;
      }
      if (member?.role !== "leader" && this.access.endpoints.length > 1) {
        await sleep(leader ? LEADER_GRACE_MS : 2 * LEADER_GRACE_MS);
      }
      return { connection, term: member?.term ?? 0n };
    };
    try {
      const { connection, term } = await Promise.any(asked.map(probe));
      return this.#use(connection, term);
    } catch (error) {
      const errors = (error as AggregateError).errors as Error[];
      this.#cluster.checkIsOne();
      const leaderless = errors.find((one) => one instanceof CoordError && one.reason === "NO_LEADER");
      if (leaderless) throw leaderless;
      if (!errors.some(isRetryable)) throw errors[0] as Error;
      const reasons = this.access.endpoints.map((address, index) => {
        const proxy = proxyFor(address);
        const route = proxy ? ` through the proxy ${proxy.address} from ${proxy.variable}` : "";
        return `${address}${route}: ${errors[index]?.message ?? ""}`;
      });
      throw new CoordError("UNREACHABLE", `no node could be reached (${reasons.join("; ")})`);
    } finally {
      isDecided = true;
      for (const connection of opened) if (connection !== this.#current) connection.close();
    }
  }
}
