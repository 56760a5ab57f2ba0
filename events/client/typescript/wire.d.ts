// What effectd speaks. Printed by: effectd schema --typescript

export interface Acknowledged {
  by: string;
  reason: string;
  at: string;
}

export interface Adapter {
  build: string;
  kind: string;
}

export interface AdmitError {
  at?: string;
  code: Code;
  message: string;
}

export interface AdmitRequest {
  effect_id: string;
  binding_digest: string;
  run_id?: string;
  causal_id?: string;
  service?: string;
  session?: string;
  process?: string;
  host_binding?: string;
  subject?: string;
}

export type Amounts = Record<string, number>;

export interface ApprovalRequest {
  effect_id?: string;
  statement: string;
  signature?: string;
  public_key?: string;
  webauthn?: WebAuthn;
  effects?: Stated[];
  reason?: string;
}

export interface Attempt {
  attempt_id: string;
  method: Method;
  result?: AttemptResult;
  deadline: string;
  evidence?: Evidence;
  unanswered?: boolean;
}

export type AttemptResult = "conclusive" | "inconclusive" | "superseded";

export interface Auth {
  source: string;
  strength: string;
  user_id?: string;
}

export interface Authority {
  effect_id: string;
  stands: boolean;
  reason?: string;
  claim: boolean;
  task: boolean;
  run: boolean;
  deadline: string;
  position: string;
}

export interface AuthorityRequest {
  effect_id: string;
  claim: string;
}

export interface Binding {
  adapter: Adapter;
  context_sha256: string;
  effect_id: string;
  expires_at: string;
  idempotency_key: string;
  max_cost: Amounts;
  operation: string;
  operation_digest: string;
  operation_version: number;
  payload_sha256: string;
  policy_revision: number;
  precondition?: unknown;
  references?: Record<string, Reference>;
  resource: string;
  retry?: Retry;
  task_id: string;
  v: number;
}

export interface Budget {
  max: number;
  reserved: number;
  spent: number;
  unknown: number;
  available: number;
}

export interface BudgetChange {
  before: number;
  after: number;
}

export interface Cleanup {
  by: string;
  killed?: number;
  over: boolean;
}

export interface ClockReply {
  time: string;
  clock_trusted: boolean;
}

export type Code = "approval_invalid" | "attempt_in_progress" | "binding_mismatch" | "budget_exceeded" | "capacity_exhausted" | "clock_untrusted" | "commit_unknown" | "cost_unbounded" | "effect_context_mismatch" | "expired" | "exposure_exceeded" | "forbidden" | "idempotency_window_expired" | "illegal_transition" | "input_schema_violation" | "invalid_payload" | "invalid_request" | "ledger_unavailable" | "ledger_untrusted" | "no_response" | "not_dispatching" | "operation_retired" | "outcome_mismatch" | "permit_required" | "policy_denied" | "precondition_required" | "precondition_unsupported" | "quota_exceeded" | "reconciliation_unsupported" | "record_too_large" | "revoked" | "run_cancelled" | "run_finished" | "run_unresolved" | "self_approval" | "task_closed" | "task_exists" | "too_late" | "unknown_effect" | "unknown_operation" | "unknown_run" | "unknown_task" | "unsupported" | "wait_timeout";

export interface Collectable {
  by: string;
  records: number;
}

export interface Completion {
  outcome: Outcome;
  reason: string;
  evidence: Evidence;
  cost: Amounts;
  cost_invalid?: boolean;
  provider_ref?: string;
  at: string;
}

export interface Consistency {
  head: string;
  size: number;
  hashes: string[];
  successors?: string[];
}

export interface ConsistencyRequest {
  size?: number;
}

export interface Context {
  auth: Auth;
  causal_id: string;
  host_binding?: string;
  principal: string;
  process?: string;
  run_id: string;
  service?: string;
  session?: string;
  subject?: string;
  tenant: string;
  v: number;
}

export interface Contradicted {
  cost?: Amounts;
  evidence: Evidence;
  outcome: Outcome;
}

export interface Decided {
  effect_id?: string;
  state?: State;
  operation?: string;
  version?: number;
  tenant?: string;
  principal?: string;
  task_id?: string;
  run_id?: string;
  causal_id?: string;
  subject?: string;
  resource?: string;
  binding_digest?: string;
  intent_sha256?: string;
  idempotency_key?: string;
  key_sent?: string;
  permit?: Permit;
  max_cost?: Amounts;
  require?: Guarantee[];
  reservation?: ReservationLine[];
  preview?: unknown;
  previewed?: Previewed;
  receipt?: Receipt;
  outcome?: Outcome;
  means?: Means;
  reason?: string;
  detail?: string;
  evidence?: Evidence;
  provider_ref?: string;
  result?: unknown;
  retryable?: boolean;
  retry_after_ms?: number;
  retry_number?: number;
  latest_attempt?: string;
  held_by?: string;
  held_until?: string;
  held_detail?: string;
  cost?: Amounts;
  overrun?: Amounts;
  cost_invalid?: boolean;
  late?: boolean;
  audit_incomplete?: boolean;
  unknown?: Unknown;
  attempts?: Attempt[];
  acknowledged?: Acknowledged;
  completion?: Completion;
  contradicted?: Contradicted[];
  admit_error?: AdmitError;
  created_at?: string;
  updated_at?: string;
  expires_at?: string;
  idempotency_until?: string;
  position?: string;
  repeat?: boolean;
  error?: Error;
}

export interface Decisions {
  items: Decided[];
}

export interface Denial {
  v: number;
  time: string;
  tenant: string;
  principal: string;
  verb: string;
  code: Code;
  field?: string;
  message: string;
  effect_id?: string;
  request_seq?: number;
  run_id?: string;
  causal_id?: string;
}

export interface DenialList {
  items: Denial[];
  cursor?: string;
  position: string;
}

export interface DenialListRequest {
  limit?: number;
  cursor?: string;
}

export interface Effect {
  effect_id: string;
  state: State;
  operation?: string;
  version?: number;
  tenant?: string;
  principal?: string;
  task_id?: string;
  run_id?: string;
  causal_id?: string;
  subject?: string;
  resource?: string;
  binding_digest?: string;
  intent_sha256?: string;
  idempotency_key?: string;
  key_sent?: string;
  permit?: Permit;
  max_cost?: Amounts;
  require?: Guarantee[];
  reservation: ReservationLine[];
  preview?: unknown;
  previewed?: Previewed;
  receipt?: Receipt;
  outcome?: Outcome;
  means?: Means;
  reason?: string;
  detail?: string;
  evidence?: Evidence;
  provider_ref?: string;
  result?: unknown;
  retryable?: boolean;
  retry_after_ms?: number;
  retry_number?: number;
  latest_attempt?: string;
  held_by?: string;
  held_until?: string;
  held_detail?: string;
  cost?: Amounts;
  overrun?: Amounts;
  cost_invalid?: boolean;
  late?: boolean;
  audit_incomplete?: boolean;
  unknown?: Unknown;
  attempts: Attempt[];
  acknowledged?: Acknowledged;
  completion?: Completion;
  contradicted?: Contradicted[];
  admit_error?: AdmitError;
  created_at?: string;
  updated_at?: string;
  expires_at?: string;
  idempotency_until?: string;
  position: string;
  repeat: boolean;
}

export interface EffectList {
  items: Effect[];
  cursor?: string;
  position: string;
}

export interface EffectReasonRequest {
  effect_id: string;
  reason?: string;
}

export interface EmptyRequest {
}

export interface Error {
  code: Code;
  message: string;
  field?: string;
  effect?: Effect;
}

export interface ErrorReply {
  error: Error;
}

export interface Evidence {
  at?: string;
  cleanup?: Cleanup;
  detail?: string;
  named?: unknown;
  reference?: string;
  result?: unknown;
  result_sealed?: string;
  rule?: string;
  sha256?: string;
  source: string;
  status?: number;
  who?: string;
}

export interface ExecReply {
  effect_id: string;
  status: number;
  result?: unknown;
}

export interface ExecRequest {
  v: number;
  effect_id: string;
  idempotency_key: string;
  deadline: string;
  payload: unknown;
  context: Context;
  binding: Binding;
  claim?: string;
}

export interface Feed {
  epoch?: string;
  first: number;
  last: number;
  behind: number;
  reason?: string;
}

export interface GetRequest {
  effect_id?: string;
  run_id?: string;
  causal_id?: string;
  intent_sha256?: string;
  idempotency_key?: string;
  wait?: string;
  timeout_ms?: number;
  min_position?: string;
}

export type Guarantee = "audit" | "cleanup" | "completion" | "conclusive_absence" | "conditional_write" | "finite_cost" | "idempotency" | "key_enforced" | "precondition" | "precondition_required" | "preview" | "query" | "resubmit_same_key";

export interface Heads {
  signing: boolean;
  reason?: string;
  key?: string;
  size?: number;
  position: string;
  time?: string;
}

export interface Held {
  operation: string;
  held_by: string;
  effects: number;
  until?: string;
  detail?: string;
}

export interface HistoryItem {
  position: string;
  event: unknown;
  redacted?: boolean;
}

export interface HistoryItemList {
  items: HistoryItem[];
  cursor?: string;
  position: string;
}

export interface HistoryRequest {
  effect_id: string;
  cursor?: string;
  min_position?: string;
}

export interface Holding {
  principal?: string;
  operation?: string;
  records: number;
  bytes: number;
  open: number;
  protected: number;
}

export interface Included {
  position: string;
  sha256: string;
  entry_sha256: string;
  entry_time: string;
  leaf: number;
  hashes: string[];
}

export interface Inclusion {
  v: number;
  ledger_id: string;
  effect_id: string;
  key: string;
  head: string;
  successors?: string[];
  complete?: boolean;
  receipt?: Receipt;
  events: Included[];
  signature?: string;
}

export interface InclusionRequest {
  effect_id: string;
  receipt?: boolean;
  timeout_ms?: number;
}

export interface Intake {
  serving: boolean;
  reason?: string;
  waiting: number;
  denials_dropped: number;
}

export interface Limits {
  effect_records: number;
  live_bytes: number;
  log_bytes: number;
  permit_ttl_ms: number;
  prepared_per_principal: number;
  profile: string;
  record_bytes: number;
  requests_in_flight: number;
}

export interface ListRequest {
  state?: string;
  operation?: string;
  task_id?: string;
  run_id?: string;
  resource?: string;
  outcome?: Outcome;
  reason?: string;
  principal?: string;
  subject?: string;
  since?: string;
  until?: string;
  limit?: number;
  cursor?: string;
  min_position?: string;
}

export type Means = "accepted" | "completed";

export type Method = "query" | "resubmit_same_key";

export interface NodeStatus {
  node: string;
  reporting: boolean;
  program?: string;
  leader?: boolean;
  ready?: boolean;
}

export interface Operation {
  name: string;
  version: number;
  digest: string;
  description?: string;
  adapter: string;
  retired?: boolean;
  input?: unknown;
  units: string[];
  cost?: Record<string, string>;
  outcomes?: boolean;
  supports: Record<string, boolean>;
  refused?: boolean;
  until?: string;
}

export interface OperationList {
  items: Operation[];
  cursor?: string;
  position: string;
}

export interface OperationListRequest {
  limit?: number;
  cursor?: string;
}

export type Outcome = "succeeded" | "failed" | "partial" | "no_effect";

export interface Payloads {
  reason?: string;
  count: number;
  bytes: number;
  max: number;
}

export interface Pending {
  effect_id: string;
  operation: string;
  resource: string;
  principal: string;
  subject?: string;
  exposed: unknown;
  references?: Referenced[];
  preview?: unknown;
  previewed?: Previewed;
  reason: string;
  budget: Record<string, BudgetChange>;
  expires_at: string;
  statement: string;
  deny_statement: string;
}

export interface PendingList {
  pending: Pending[];
  cursor?: string;
  position: string;
}

export interface PendingRequest {
  effect_id?: string;
  limit?: number;
  cursor?: string;
  min_position?: string;
}

export interface Permit {
  state: PermitState;
  id?: string;
  kind?: string;
  approver?: string;
  expires_at?: string;
  approvers?: string[];
}

export type PermitState = "pending" | "issued" | "consumed" | "revoked" | "expired" | "refused";

export interface PrepareRequest {
  task_id: string;
  operation: string;
  version?: number;
  payload: unknown;
  precondition?: unknown;
  max_cost?: Amounts;
  expires_at?: string;
  expires_in_ms?: number;
  require?: Guarantee[];
  run_id?: string;
  causal_id?: string;
  service?: string;
  session?: string;
  process?: string;
  host_binding?: string;
  subject?: string;
}

export interface Previewed {
  at: string;
  checked_again?: string;
  failed?: string;
  guarantees?: string;
  sha256?: string;
}

export interface Receipt {
  causal_id: string;
  committed_at: string;
  durable_position: string;
  effect_id: string;
  intent_sha256: string;
  receipt_id?: string;
  run_id: string;
  store_fingerprint: string;
  stream: string;
  v: number;
}

export interface ReconcileRequest {
  effect_id: string;
  method?: Method;
  deadline_ms?: number;
}

export interface Reference {
  effect_id: string;
  provider_ref?: string;
  result?: unknown;
}

export interface Referenced {
  field: string;
  effect_id: string;
  state: State;
  operation?: string;
  resource?: string;
  outcome?: Outcome;
  cost?: Amounts;
  provider_ref?: string;
}

export interface ReservationLine {
  amount: number;
  task_id: string;
  unit: string;
}

export interface Response {
  effect_id: string;
  status: number;
  headers: Record<string, string>;
  body: string;
  encoding?: string;
  truncated: boolean;
}

export interface ResponseRequest {
  effect_id?: string;
  run_id?: string;
  causal_id?: string;
  intent_sha256?: string;
  idempotency_key?: string;
  min_position?: string;
}

export interface Retry {
  first_causal_id: string;
  first_claim_at?: string;
  first_effect_id: string;
  number: number;
  previous: string;
}

export interface Run {
  run_id: string;
  principal: string;
  outcome?: RunOutcome;
  cancelled?: boolean;
  effects: Partial<Record<State, number>>;
  outcomes?: Partial<Record<Outcome, number>>;
  audit_incomplete?: number;
  accepted?: number;
  completions?: Partial<Record<Outcome, number>>;
  position: string;
  repeat: boolean;
}

export type RunOutcome = "succeeded" | "rejected" | "application_failed" | "execution_failed" | "cancelled";

export interface RunRequest {
  run_id: string;
  outcome?: RunOutcome;
  reason?: string;
}

export interface SettleRequest {
  effect_id: string;
  outcome: Outcome;
  evidence: unknown;
  statement?: string;
  signature?: string;
  public_key?: string;
  webauthn?: WebAuthn;
}

export type State = "prepared" | "permitted" | "refused" | "admitted" | "dispatched" | "unknown" | "settled";

export interface Stated {
  effect_id: string;
  statement: string;
}

export interface Status {
  ledger_id: string;
  stream: string;
  store?: Store;
  store_fingerprint: string;
  position: string;
  seq: number;
  trusted: boolean;
  reason?: string;
  clock_trusted: boolean;
  newer?: boolean;
  dispatching: boolean;
  node: string;
  program: string;
  format: number;
  standby?: boolean;
  policy_revision: number;
  users_revision?: number;
  limits: Limits;
  usage: Usage;
  effects: Partial<Record<State, number>>;
  intake: Intake;
  heads: Heads;
  feed: Feed;
  nodes?: NodeStatus[];
  held?: Held[];
  troubles?: string[];
  warnings?: string[];
  time: string;
}

export interface Store {
  kind: string;
  replicas: number;
  sync: string;
}

export interface SubmitRequest {
  task_id: string;
  operation: string;
  version?: number;
  payload: unknown;
  precondition?: unknown;
  max_cost?: Amounts;
  expires_at?: string;
  expires_in_ms?: number;
  require?: Guarantee[];
  run_id?: string;
  causal_id?: string;
  service?: string;
  session?: string;
  process?: string;
  host_binding?: string;
  subject?: string;
  wait?: string;
  timeout_ms?: number;
  retry?: boolean;
}

export interface Task {
  task_id: string;
  parent?: string;
  holders: string[];
  expires_at: string;
  closed?: TaskClosure;
  budgets: Record<string, Budget>;
  exposure?: Amounts;
  require?: Guarantee[];
  position: string;
  repeat: boolean;
}

export interface TaskCloseRequest {
  task_id: string;
  reason?: string;
}

export interface TaskClosure {
  at: string;
  by: string;
  reason?: string;
}

export interface TaskGetRequest {
  task_id: string;
  min_position?: string;
}

export interface TaskList {
  items: Task[];
  cursor?: string;
  position: string;
}

export interface TaskListRequest {
  under?: string;
  limit?: number;
  cursor?: string;
  min_position?: string;
}

export interface TaskOpenRequest {
  task_id: string;
  parent?: string;
  budgets: Amounts;
  exposure?: Amounts;
  holders?: string[];
  expires_at?: string;
  expires_in_ms?: number;
  require?: Guarantee[];
}

export interface Unknown {
  reason: string;
  since: string;
  evidence?: Evidence;
}

export interface UpgradeReply {
  format: number;
}

export interface Usage {
  effect_records: number;
  live_bytes: number;
  log_bytes: number;
}

export interface UsageReply {
  limits: Limits;
  usage: Usage;
  live_kept: number;
  log_kept: number;
  log_free: number;
  items: Holding[];
  collectable: Collectable[];
  payloads: Payloads;
  position: string;
}

export interface WebAuthn {
  authenticator_data: string;
  client_data_json: string;
  credential_id: string;
  signature: string;
}

/** T with members that a verb needs and others of its type do not. */
export type With<T, K extends keyof T> = T & Required<Pick<T, K>>;

/** Every verb, with its request and its reply. */
export interface Verbs {
  "task.open": { request: TaskOpenRequest; reply: Task };
  "task.close": { request: TaskCloseRequest; reply: Task };
  "task.get": { request: TaskGetRequest; reply: Task };
  "effect.prepare": { request: With<PrepareRequest, "causal_id" | "run_id">; reply: Effect };
  "effect.admit": { request: AdmitRequest; reply: Effect };
  "effect.submit": { request: With<SubmitRequest, "causal_id" | "run_id">; reply: Effect };
  "effect.get": { request: GetRequest; reply: Effect };
  "effect.list": { request: ListRequest; reply: EffectList };
  "effect.withdraw": { request: EffectReasonRequest; reply: Effect };
  "permit.pending": { request: PendingRequest; reply: PendingList };
  "permit.approve": { request: ApprovalRequest; reply: Effect | Decisions };
  "permit.deny": { request: ApprovalRequest; reply: Effect | Decisions };
  "permit.revoke": { request: EffectReasonRequest; reply: Effect };
  "effect.reconcile": { request: ReconcileRequest; reply: Effect };
  "effect.settle": { request: SettleRequest; reply: Effect };
  "effect.acknowledge": { request: EffectReasonRequest; reply: Effect };
  "run.cancel": { request: RunRequest; reply: Run };
  "run.finish": { request: With<RunRequest, "outcome">; reply: Run };
  "run.get": { request: RunRequest; reply: Run };
  "operation.list": { request: OperationListRequest; reply: OperationList };
  "ledger.status": { request: EmptyRequest; reply: Status };
  "effect.history": { request: HistoryRequest; reply: HistoryItemList };
  "ledger.confirm-clock": { request: EmptyRequest; reply: ClockReply };
  "denial.list": { request: DenialListRequest; reply: DenialList };
  "task.list": { request: TaskListRequest; reply: TaskList };
  "payload.shred": { request: EffectReasonRequest; reply: Effect };
  "proof.inclusion": { request: InclusionRequest; reply: Inclusion };
  "proof.consistency": { request: ConsistencyRequest; reply: Consistency };
  "ledger.usage": { request: EmptyRequest; reply: UsageReply };
  "ledger.upgrade": { request: EmptyRequest; reply: UpgradeReply };
  "effect.response": { request: ResponseRequest; reply: Response };
}
