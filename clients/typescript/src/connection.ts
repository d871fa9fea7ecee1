/** A connection to one node. All calls share one stream, and concurrent ones share a message. */

import * as grpc from "@grpc/grpc-js";
import { type Access, certificateWith, fingerprintIn } from "./credentials.js";
import { CoordError } from "./errors.js";
import * as pb from "./protocol.js";
import { proxyFor } from "./proxies.js";

const TICK_MS = 250;
const MAX_BATCH_BYTES = 1 << 20;
const { UNAVAILABLE, DEADLINE_EXCEEDED, CANCELLED, INTERNAL, UNKNOWN } = grpc.status;
const BROKEN: number[] = [UNAVAILABLE, DEADLINE_EXCEEDED, CANCELLED, INTERNAL, UNKNOWN];

export function failureFrom({
  code,
  message,
  details,
}: {
  code: number;
  message: string;
  details: Uint8Array;
}): CoordError {
  const found = pb
    .decode(pb.ErrorStatusSchema, details)
    .details.find((one) => one.typeUrl.endsWith("/google.rpc.ErrorInfo"));
  if (found) {
    const { reason, metadata } = pb.decode(pb.ErrorInfoSchema, found.value);
    return new CoordError(reason, metadata.message ?? message, metadata, metadata.definite === "true");
  }
  if (BROKEN.includes(code)) return new CoordError("UNREACHABLE", message, {}, false);
  return new CoordError(grpc.status[code] ?? "INTERNAL", message);
}

function errorFrom({ code, details, metadata }: grpc.StatusObject): CoordError {
  const status = metadata.get("grpc-status-details-bin")[0] as Buffer | undefined;
  return failureFrom({ code, message: details, details: status ?? new Uint8Array() });
}

interface Pending {
  resolve: (response: Uint8Array) => void;
  reject: (error: CoordError) => void;
  dueTick: number;
}

export class Connection {
  /** False once the connection takes no further calls. */
  isUsable = true;
  readonly #channel: grpc.Client;
  readonly #metadata = new grpc.Metadata();
  readonly #pending = new Map<bigint, Pending>();
  readonly #unsent: pb.Init<typeof pb.StreamCallSchema>[] = [];
  readonly #streams = new Set<{ cancel(): void }>();
  #stream: grpc.ClientDuplexStream<pb.Init<typeof pb.Stream.method.calls.input>, unknown> | undefined;
  #watchdog: NodeJS.Timeout | undefined;
  #lastId = 0n;
  #tick = 0;
  #heardTick = 0;

  /** A `ca` of null accepts any certificate, and therefore sends no token. */
  constructor(
    readonly address: string,
    { tls, token, namespace }: Access,
    ca: string | null,
    private readonly patienceMs: number,
  ) {
    const pem = (text: string | null) => (text ? Buffer.from(text) : null);
    const credentials = tls
      ? grpc.credentials.createSsl(pem(ca), pem(tls.key), pem(tls.cert), { rejectUnauthorized: ca !== null })
      : grpc.credentials.createInsecure();
    const proxy = proxyFor(address);
    this.#channel = new grpc.Client(proxy?.address ?? address, credentials, {
      "grpc.enable_http_proxy": 0,
      // These are the options that grpc-js derives when it chooses a proxy itself.
      ...(proxy && { "grpc.http_connect_target": `dns:${address}`, "grpc.default_authority": address }),
      ...(proxy?.login ? { "grpc.http_connect_creds": proxy.login } : {}),
      "grpc.use_local_subchannel_pool": 1,
      "grpc.enable_retries": 0,
      "grpc.enable_channelz": 0,
      "grpc.max_receive_message_length": 64 << 20,
      "grpc.keepalive_time_ms": 10_000,
      "grpc.keepalive_timeout_ms": 3_000,
      ...(tls?.serverName ? { "grpc.ssl_target_name_override": tls.serverName } : {}),
    });
    if (token && ca !== null) this.#metadata.set("authorization", `Bearer ${token}`);
    if (namespace) {
      this.#metadata.set("coord-namespace", /[^ -~]/.test(namespace) ? `/${encodeURIComponent(namespace)}` : namespace);
    }
  }

  /** Makes a call of its own, outside the shared stream. */
  unary<Q extends pb.Message, R extends pb.Message>(
    method: pb.Method<Q, R>,
    request: pb.Init<Q>,
  ): Promise<pb.Decoded<R>> {
    return new Promise((resolve, reject) => {
      const call = this.#channel.makeUnaryRequest(
        pb.pathOf(method),
        (values: pb.Init<Q>) => pb.encode(method.input, values),
        (data) => pb.decode(method.output, data),
        request,
        this.#metadata,
        { deadline: Date.now() + this.patienceMs },
        (error, response) => {
          this.#streams.delete(call);
          if (response) resolve(response);
          else reject(errorFrom(error as grpc.ServiceError));
        },
      );
      this.#streams.add(call);
    });
  }

  /** Opens a stream. `onEnd` is called once, however the stream ends. */
  open<Q extends pb.Message, R extends pb.Message>(
    method: pb.Method<Q, R>,
    onMessage: (message: pb.Decoded<R>) => void,
    onEnd: (error: CoordError) => void,
  ): grpc.ClientDuplexStream<pb.Init<Q>, unknown> {
    const stream = this.#channel.makeBidiStreamRequest(
      pb.pathOf(method),
      (values: pb.Init<Q>) => pb.encode(method.input, values),
      (data) => pb.decode(method.output, data),
      this.#metadata,
    );
    this.#streams.add(stream);
    stream.on("data", onMessage);
    stream.on("error", () => undefined); // "status" follows
    stream.on("status", (status: grpc.StatusObject) => {
      this.#streams.delete(stream);
      // Messages that have already arrived are delivered first.
      setImmediate(onEnd, errorFrom(status.code ? status : { ...status, code: UNAVAILABLE }));
    });
    return stream;
  }

  call(path: string, request: Buffer, waitMs: number, metadata?: Record<string, string>): Promise<Uint8Array> {
    const id = ++this.#lastId;
    const timeoutMs = waitMs + this.patienceMs;
    const call = { id, method: path, request, timeoutMs: BigInt(timeoutMs), metadata };
    if (this.#unsent.push(call) === 1) setImmediate(() => this.#flush());
    return new Promise((resolve, reject) => {
      this.#pending.set(id, { resolve, reject, dueTick: this.#tick + timeoutMs / TICK_MS + 1 });
    });
  }

  close(error = new CoordError("UNREACHABLE", `the connection to ${this.address} was closed`, {}, false)): void {
    this.isUsable = false;
    clearInterval(this.#watchdog);
    this.#unsent.length = 0;
    for (const call of this.#pending.values()) call.reject(error);
    this.#pending.clear();
    for (const stream of this.#streams) stream.cancel();
    this.#channel.close();
  }

  #flush(): void {
    while (this.#unsent.length) {
      this.#watchdog ??= setInterval(() => this.#watch(), TICK_MS).unref();
      this.#stream ??= this.open(
        pb.Stream.method.calls,
        (batch) => this.#receive(batch),
        (error) => this.close(error),
      );
      let bytes = 0;
      const excess = this.#unsent.findIndex((call, index) => {
        bytes += (call.request?.length ?? 0) + 64;
        return index > 0 && (bytes > MAX_BATCH_BYTES || index >= 1_000);
      });
      this.#stream.write({ calls: this.#unsent.splice(0, excess < 0 ? Infinity : excess) });
    }
  }

  #receive({ answers, closing }: pb.AnswerBatch): void {
    this.#heardTick = this.#tick;
    for (const { id, outcome } of answers) {
      const call = this.#pending.get(id);
      this.#pending.delete(id);
      if (outcome.case === "failure") call?.reject(failureFrom(outcome.value));
      else call?.resolve(outcome.value ?? new Uint8Array());
    }
    if (closing) this.isUsable = false;
    if (!this.isUsable && !this.#pending.size) this.close();
  }

  /**
   * Closes the connection if a call is overdue and the node is silent. Time is counted in ticks, so
   * an event loop that was blocked does not blame the node.
   */
  #watch(): void {
    const patience = this.patienceMs / TICK_MS;
    const isSilent = ++this.#tick - this.#heardTick > patience;
    for (const { dueTick } of this.#pending.values()) {
      if (this.#tick > dueTick + (isSilent ? 0 : 3 * patience)) {
        this.close(new CoordError("UNREACHABLE", `${this.address} has stopped responding`, {}, false));
        return;
      }
    }
  }
}

/** Returns the cluster's CA certificates for a client that has only a token, or `known` ones. */
export async function learnRoots(address: string, access: Access, known: string, patienceMs: number): Promise<string> {
  const ask = async (ca: string | null) => {
    const connection = new Connection(address, { ...access, token: "" }, ca, patienceMs);
    const { roots } = await connection.unary(pb.Auth.method.getRoots, {}).finally(() => connection.close());
    return pb.bufferOf(roots).toString();
  };
  // Of the unverified response, only the certificate with the token's fingerprint is trusted.
  const trusted = known || certificateWith(fingerprintIn(access.token), await ask(null));
  if (trusted) return ask(trusted);
  throw new CoordError(
    "UNAUTHENTICATED",
    `the node at ${address} belongs to a different cluster than the token: check the endpoints, or get a new token`,
  );
}
