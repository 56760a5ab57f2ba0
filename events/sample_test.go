package events

import "strings"

// This file defines a realistic sample of every event type. The samples are used for golden files,
// benchmarks and fuzz seeds.

func digestString(of string) Digest { return DigestBytes([]byte(of)) }

func mustParseInstant(text string) Instant {
	i, err := ParseInstant(text)
	if err != nil {
		panic(err)
	}
	return i
}

const (
	sampleLedgerID      LedgerID      = "01JZ8M4Q0V3T6B9D2F5H8K1N4Q"
	sampleWriter        Incarnation   = "01JZ8M4Q1A2B3C4D5E6F7G8H9J"
	sampleEffectID      EffectID      = "01JZ8M6B7C8D9E0F1G2H3J4K5M"
	samplePermitID      PermitID      = "01JZ8M6B9Q8W7E6R5T4Y3U2P1A"
	sampleReservationID ReservationID = "01JZ8M6BAA0S9D8F7G6H5J4K3M"
	sampleAttemptID     AttemptID     = "01JZ8M7X0Z9X8C7V6B5N4M3Q2W"
	sampleUserKey                     = "UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4"
	sampleOriginalKey                 = "UACFPLVOJMGE7ARJ4DAZ5RKZCIRQBMBFFN4TCVWEPXVPPHLH4VXAAHCL"
	sampleSignature                   = "bm90IGEgcmVhbCBzaWduYXR1cmUsIG9ubHkgNjQgYnl0ZXMgb2YgdGV4dCB0aGF0IGxvb2tzIGxpa2U="
)

var (
	sampleContext = Context{
		V: Format, Tenant: "main", Principal: "producer", Auth: Auth{Source: "nkey", Strength: "signature"},
		Service: "billing", Session: "s-771", Process: "billing-7f9c/4412", RunID: "run-2026-03-14-0017",
		CausalID: "invoice-9931/charge", HostBinding: string(digestString("host")),
	}
	sampleBinding = Binding{
		V: Format, EffectID: sampleEffectID, Operation: "charge", OperationVersion: 1, OperationDigest: digestString("contract"),
		Adapter: Adapter{Kind: "http", Build: "effectd/1.0.0"}, PayloadSHA256: DigestBytes(samplePayload),
		Resource: "account/acct_1041", Precondition: Raw(`{"etag":"\"v7\""}`), ContextSHA256: DigestOf(sampleContext),
		TaskID: "invoices-march", MaxCost: Amounts{"effects": 1, "usd_cents": 1999}, ExpiresAt: mustParseInstant("2026-03-14T09:36:53.589793238Z"),
		PolicyRevision: 3, IdempotencyKey: IdempotencyKey("ek_" + digestString("key")),
	}
	samplePayload       = Raw(`{"account":"acct_1041","amount":1999,"note":"März – Grüße 😀"}`)
	sampleAuthorization = Authorization{
		V: Format, Kind: AuthorizationApproval, PolicyRevision: 3, PolicySHA256: digestString("policy"),
		CedarRequest: Raw(`{"action":"request_approval","context":{"max_cost":{"usd_cents":1999},"target":"account/acct_1041"},"principal":"main/producer","resource":"charge"}`),
		Determining:  []string{"policy2"}, Decision: "allow", Approver: "main/approver", StatementSHA256: digestString("statement"),
	}
	sampleReservation = []ReservationLine{
		{TaskID: "2026", Unit: "effects", Amount: 1}, {TaskID: "2026", Unit: "usd_cents", Amount: 1999},
		{TaskID: "invoices-march", Unit: "effects", Amount: 1}, {TaskID: "invoices-march", Unit: "usd_cents", Amount: 1999},
	}
	sampleIntent = Intent{
		V: Format, BindingDigest: DigestOf(sampleBinding), PermitSHA256: digestString("permit"),
		AuthorizationSHA256: DigestOf(sampleAuthorization), ContextSHA256: DigestOf(sampleContext),
		IdempotencyKey: sampleBinding.IdempotencyKey,
		Reservation:    Reservation{ReservationID: sampleReservationID, Lines: sampleReservation},
	}
	sampleReceipt = Receipt{
		ReceiptID: ReceiptID("rc_" + digestString("receipt")), V: Format, EffectID: sampleEffectID, IntentSHA256: DigestOf(sampleIntent),
		RunID: sampleContext.RunID, CausalID: sampleContext.CausalID, Stream: "EFFECTS",
		DurablePosition: Position{Seq: 1042, Index: 2}, StoreFingerprint: digestString("store"), CommittedAt: mustParseInstant("2026-03-14T09:26:53.589793238Z"),
	}
	sampleEvidence = Evidence{
		Source: "adapter", At: mustParseInstant("2026-03-14T09:26:53.9Z"), Status: 201, Rule: "outcomes[0]", Detail: "created",
		Named: Raw(`{"cost":{"usd_cents":1999},"provider_ref":"ch_88123"}`), Reference: "INC-4411", Who: "main/operator", SHA256: digestString("body"),
	}
	sampleDispatcher = Dispatcher{Node: "node-a", Incarnation: sampleWriter}
)

// sampleData contains a fully populated value of every event type that exists in log format 1.
var sampleData = []Data{
	LedgerOpened{
		LedgerID: sampleLedgerID, Writer: sampleWriter, Node: "node-a", Program: "effectd/1.0.0", StoreFingerprint: digestString("store"),
		Limits: Limits{Profile: "local", EffectRecords: 10_000, LiveBytes: 64 << 20, RecordBytes: 64 << 10, LogBytes: 8 << 30,
			PreparedPerPrincipal: 1000, RequestsInFlight: 1024, PermitTTLMS: 600_000},
	},
	LedgerRecovered{OldFingerprint: digestString("old"), NewFingerprint: digestString("store"), From: "export", LastGood: Position{Seq: 1041, Index: 5}},
	OperationRegistered{Version: 1, Digest: digestString("contract"), Contract: "name: charge\nversion: 1\ndescription: Charge a card account.\n"},
	OperationRetired{Version: 1},
	PolicyChanged{Revision: 3, PolicySHA256: digestString("policy"), Policy: "permit (principal in Role::\"producer\", action == Action::\"commit\", resource);\n"},
	AccessChanged{Revision: 2, Users: []User{
		{Tenant: "main", Principal: "executor", Role: RoleExecutor, PublicKey: sampleUserKey, Operations: []string{"charge"}},
		{Tenant: "main", Principal: "producer", Role: RoleProducer, PublicKey: sampleUserKey},
	}},
	TaskOpened{
		Parent: "2026", Budgets: Amounts{"calls": 0, "effects": 1000, "usd_cents": MaxAmount}, Exposure: Amounts{"usd_cents": 50_000},
		Holders: []Actor{"main/producer"}, ExpiresAt: mustParseInstant("2026-04-01T00:00:00Z"),
	},
	TaskClosed{Reason: "month closed"},
	Prepared{
		Binding: sampleBinding, BindingDigest: DigestOf(sampleBinding), RequestSHA256: digestString("request"), Context: sampleContext,
		Payload: samplePayload, PayloadRef: "EFFECT_PAYLOADS/17", Preview: Raw(`{"balance":120000}`), OnPermit: OnPermitAdmit,
	},
	Permitted{Permit: Permit{
		V: Format, ID: samplePermitID, EffectID: sampleEffectID, BindingDigest: DigestOf(sampleBinding), Authorization: sampleAuthorization,
		MaxCost: sampleBinding.MaxCost, ExpiresAt: mustParseInstant("2026-03-14T09:36:53Z"), Statement: `{"decision":"approve","v":1}`,
		Signature: sampleSignature, PublicKey: sampleUserKey,
	}},
	Refused{Reason: ReasonApprovalDenied, Detail: "amount too high", By: "main/approver", Statement: `{"decision":"deny","v":1}`,
		Signature: sampleSignature, PublicKey: sampleUserKey},
	Admitted{PermitID: samplePermitID, Intent: sampleIntent, ReservationID: sampleReservationID, Reservation: sampleReservation},
	Dispatched{Dispatcher: sampleDispatcher, NonceSHA256: digestString("nonce"), Receipt: sampleReceipt, DeadlineMS: 2000,
		CredentialSHA256: digestString("credential"), IdempotencyUntil: mustParseInstant("2026-03-15T09:26:53Z")},
	Settled{
		Outcome: OutcomeSucceeded, Means: MeansCompleted, Reason: ReasonClassified, Evidence: sampleEvidence,
		Cost: Amounts{"effects": 1, "usd_cents": 2100}, CostInvalid: true, Overrun: Amounts{"usd_cents": 101}, ProviderRef: "ch_88123",
		Late: true, AuditIncomplete: true, AttemptID: sampleAttemptID, Statement: `{"outcome":"succeeded","v":1}`,
		Signature: sampleSignature, PublicKey: sampleUserKey,
	},
	Unknown{Reason: ReasonResponseLost, Evidence: &sampleEvidence, AuditIncomplete: true, SendEnded: true},
	ReconcileStarted{AttemptID: sampleAttemptID, Method: MethodQuery, AuthorizedBy: "main/operator", Dispatcher: sampleDispatcher,
		Deadline: mustParseInstant("2026-03-14T09:27:30Z")},
	ReconcileEnded{AttemptID: sampleAttemptID, Result: AttemptInconclusive, Evidence: &sampleEvidence},
	Acknowledged{By: "main/operator", Reason: "checked with the bank by telephone"},
	Contradicted{Outcome: OutcomeFailed, Evidence: sampleEvidence, Cost: Amounts{"usd_cents": 7}},
	RunCancelled{Principal: "producer", Reason: "operator asked"},
	RunFinished{Principal: "producer", Outcome: RunSucceeded},
	Collected{Effects: []EffectID{sampleEffectID, "01JZ8M6B7C8D9E0F1G2H3J4K5N"}, Horizon: mustParseInstant("2026-03-13T00:00:00Z")},
}

// sampleDataAfterFormat1 contains a fully populated value of every event type added after format 1.
// The golden entries do not include these types.
var sampleDataAfterFormat1 = []Data{
	AdmissionRefused{Code: "budget_exceeded", Field: "usd_cents", Message: "task invoices-march has 7 left and the effect may cost 1999"},
	Completed{Outcome: OutcomeFailed, Reason: ReasonOperatorEstablished, Evidence: sampleEvidence, Cost: Amounts{"usd_cents": 101}, CostInvalid: true,
		ProviderRef: "po_88123", AttemptID: sampleAttemptID, Statement: `{"outcome":"failed","v":1}`, Signature: sampleSignature, PublicKey: sampleUserKey},
	LimitsChanged{Revision: 2, Limits: Limits{Profile: "local", EffectRecords: 20_000, LiveBytes: 64 << 20, RecordBytes: 64 << 10, LogBytes: 8 << 30,
		PreparedPerPrincipal: 1000, RequestsInFlight: 1024, PermitTTLMS: 600_000}},
	Spooled{Outcome: OutcomeSucceeded, Evidence: sampleEvidence},
	KeyChanged{Key: KeyOfHeads, Former: "effectd/L+00000001+A", PublicKey: "effectd/L+00000002+B", Statement: "signed"},
	PasskeysChanged{User: "main/approver", Passkeys: []Passkey{{AddedAt: mustParseInstant("2026-03-14T09:26:53Z"), ID: "Y3JlZGVudGlhbA", InvitedBy: "root",
		Origin: "https://ledger.example.org", PublicKey: "a2V5", RPID: "ledger.example.org"}}},
	TokenAdded{Token: Token{ExpiresAt: mustParseInstant("2026-04-13T09:26:53Z"), ID: TokenID(DigestBytes([]byte("token"))), SHA256: DigestBytes([]byte("token")), User: "main/producer"}},
	TokenRemoved{ID: TokenID(DigestBytes([]byte("token"))), User: "main/producer"},
	Archived{Dir: "/srv/archive", First: 1, Last: 1041, LastSHA256: DigestBytes([]byte("entry")), ManifestSHA256: DigestBytes([]byte("manifest"))},
	Paused{AfterUnknown: 3, Principal: "producer", Reason: "the provider is down"},
	Resumed{Principal: "producer", Reason: "the provider is back"},
	Approved{Batch: `{"v":2}`, PublicKey: sampleUserKey, Signature: sampleSignature, Statement: `{"v":1}`, UserID: sampleUserKey, WebAuthn: sampleWebAuthn},
	TaskAmended{Revision: 2, Budgets: Amounts{"usd_cents": 90_000}, Exposure: Amounts{"usd_cents": 5000}, Holders: []Actor{"main/producer"},
		ExpiresAt: mustParseInstant("2026-04-13T09:26:53Z"), Limits: &sampleLimits, Zone: sampleZone},
	Corrected{Number: 1, Cost: Amounts{"usd_cents": 0, "fees": 30}, Charged: Amounts{"fees": 30}, Released: Amounts{"usd_cents": 1999}, ReleaseKey: true,
		JobFinished: true, Evidence: sampleEvidence, Statement: `{"number":1,"v":1}`, Signature: sampleSignature, PublicKey: sampleUserKey, WebAuthn: sampleWebAuthn},
	Corroborated{Evidence: sampleEvidence, Means: MeansCompleted, ProviderRef: "po_88123"},
	EvidenceUnapplied{Cause: UnappliedCollected, Fingerprint: DigestBytes([]byte("webhook"))},
	Retained{Until: mustParseInstant("2026-04-13T09:26:53Z")},
	StepEnded{By: "main/operator", Detail: "paid by hand", Reason: ReasonRevoked},
	MarkForgotten{Location: "/mnt/backup", Mark: "backup", Node: "node-1"},
	ConfigApplied{Revision: 7},
	AccountPinned{Account: Account{Issuer: "https://id.example.org", Subject: "248289761001"}, User: "main/approver"},
	AlreadySent{BusinessKeys: []string{"invoice/9931"}, IdempotencyKeys: []string{"0f8fad5b-d9cb-869f-a165-70867728950e"}, Removed: true,
		Until: mustParseInstant("2026-04-13T09:26:53Z")},
	ClockConfirmed{OffsetMS: 28_800_000},
	Dismissed{Cause: "expired", Reason: "paid by hand"},
	DenialsDismissed{Reason: "published again", Through: mustParseInstant("2026-03-13T09:26:53Z")},
	StepReopened{By: "main/operator"},
	CallEnded{Ending: EndingComplete},
	NodeStopped{Node: "node-1", Writer: "01JZ8M5ZZZ0000000000000000"},
	PayloadShredded{By: "main/operator", ResponsesOnly: true},
	KeyReserved{By: "main/operator", Keys: []string{"invoice/9931"}},
	KeyReleased{By: "main/operator", Detail: "not paid after all", Keys: []string{"invoice/9931"}},
	Returned{About: sampleAbout, Cost: Amounts{"usd_cents": 300}, Released: Amounts{"usd_cents": 4700}, ProviderRef: "po_1", Evidence: Evidence{Source: "webhook", Rule: "webhook.rules[1]"}},
	EvidenceDeferred{Outcome: OutcomeReturned, ProviderRef: "po_1", CostInvalid: true, Why: "its cost is invalid",
		Evidence: Evidence{Source: "webhook", Rule: "webhook.rules[1]"}},
	KeyReported{Fingerprint: ZeroDigest, IdempotencyKey: "ek_" + string(ZeroDigest), Outcome: OutcomeReturned},
	KeysDismissed{Cause: "already_sent", Reason: "declined", Through: mustParseInstant("2026-03-13T09:26:53Z")},
}

var (
	sampleLimits = []TaskLimit{{Unit: "usd_cents", Max: 5000, Window: WindowDay}, {Unit: "usd_cents", Max: 500, Window: "24h", Per: PerResource, Over: OverApproval}}
	sampleZone   = &Zone{Name: "Europe/Berlin", Offsets: []ZoneOffset{{From: mustParseInstant("2026-02-10T09:26:53Z"), Seconds: 3600}, {From: mustParseInstant("2026-03-29T01:00:00Z"), Seconds: 7200}}}
)

var sampleAbout = &About{BusinessKey: "invoice/9931", Producer: "main/producer", Resource: "account/42", Step: "payout"}

var sampleAttribution = Attribution{By: "ana@web-1", Reason: "leaked"}

var sampleWebAuthn = &WebAuthn{AuthenticatorData: "ZGF0YQ", ClientDataJSON: "e30", CredentialID: "Y3JlZGVudGlhbA", Signature: "c2ln"}

// sampleDataWithNewerFields contains samples that use fields added to an event type after it was
// first defined, keyed by golden file name. They are kept separate from sampleData because the
// golden files for sampleData must never change.
var sampleDataWithNewerFields = map[string]Data{
	"dispatched.resource_test": Dispatched{Dispatcher: sampleDispatcher, NonceSHA256: digestString("nonce"), Receipt: sampleReceipt, DeadlineMS: 2000,
		ResourceTest: true},
	"dispatched.process": Dispatched{Dispatcher: sampleDispatcher, NonceSHA256: digestString("nonce"), Receipt: sampleReceipt, DeadlineMS: 60_000,
		Process: &Process{Host: "web-1", PID: 4242}},
	"unknown.ending":                  Unknown{Reason: ReasonReported, Evidence: &sampleEvidence, Ending: EndingAbandoned},
	"operation-registered.attributed": OperationRegistered{Attribution: sampleAttribution, Contract: "name: charge", Digest: DigestBytes(nil), Version: 2},
	"operation-retired.attributed":    OperationRetired{Attribution: sampleAttribution, Version: 1},
	"policy-changed.attributed":       PolicyChanged{Attribution: sampleAttribution, PolicySHA256: DigestBytes(nil), Revision: 2},
	"access-changed.attributed":       AccessChanged{Attribution: sampleAttribution, Revision: 2},
	"limits-changed.attributed":       LimitsChanged{Attribution: sampleAttribution, Revision: 2},
	"passkeys-changed.attributed":     PasskeysChanged{Attribution: sampleAttribution, User: "main/approver"},
	"token-added.attributed":          TokenAdded{Attribution: sampleAttribution, Token: Token{ID: TokenID(DigestBytes(nil)), SHA256: DigestBytes(nil), User: "main/producer"}},
	"token-removed.attributed":        TokenRemoved{Attribution: sampleAttribution, ID: "0123456789abcdef", User: "main/producer"},
	"step-ended.superseded": StepEnded{By: "main/producer", MaxCost: &Amounts{"usd_cents": 600}, PayloadSHA256: digestString("correction"),
		Reason: ReasonSuperseded, RequestedAt: mustParseInstant("2026-03-14T09:26:53Z")},
	"prepared.reissued": Prepared{Payload: samplePayload, OnPermit: OnPermitAdmit, Context: Context{V: 1},
		Binding: Binding{V: 1, Retry: &Retry{By: "main/operator", ByUserID: sampleUserKey, Number: 2, Previous: sampleEffectID, Reissues: true}}},
	"already-sent.tenant": AlreadySent{BusinessKeys: []string{"invoice/9931"}, Tenant: "main"},
	"admission-refused.shortfall": AdmissionRefused{Code: "limit_exceeded", Shortfall: &Shortfall{Kind: ShortfallLimit, TaskID: "invoices-march",
		Unit: "usd_cents", Limit: &sampleLimits[1], Max: 2000, Available: 7, Requested: 1999, Spent: 993, Held: 1000}},
	"task-opened.limits": TaskOpened{Budgets: Amounts{"usd_cents": 90_000}, Holders: []Actor{"main/producer"}, ExpiresAt: mustParseInstant("2026-04-13T09:26:53Z"),
		Limits: sampleLimits, Zone: sampleZone},
	"permitted.lifts-limit": Permitted{Permit: Permit{V: 1, Authorization: Authorization{V: 1, Kind: AuthorizationApproval, CedarRequest: Raw(`{}`),
		Lifts: &Lifts{Limits: []LiftedLimit{{TaskLimit: sampleLimits[1], TaskID: "invoices-march"}}}}}},
	"permitted.holders": Permitted{Permit: Permit{V: 1, Authorization: Authorization{V: 1, Kind: AuthorizationApproval, CedarRequest: Raw(`{}`),
		Lifts: &Lifts{DuplicateOf: sampleEffectID, Holders: []EffectID{sampleEffectID}, Limits: []LiftedLimit{{TaskID: "invoices-march",
			TaskLimit: TaskLimit{Unit: "usd_cents", Max: 500, Window: WindowDay, Over: OverApproval, Approvers: "finance", Approvals: 2}}}}}}},
	"prepared.token": Prepared{Binding: sampleBinding, Payload: samplePayload, OnPermit: OnPermitAdmit,
		Context: Context{V: 1, Auth: Auth{Source: AuthToken, Strength: "bearer", TokenID: "0123456789abcdef", UserID: sampleUserKey}}},
	"prepared.retried-by": Prepared{Payload: samplePayload, OnPermit: OnPermitAdmit, RequestedExpiry: mustParseInstant("2026-04-13T09:26:53Z"), Context: Context{V: 1},
		Binding: Binding{V: 1, Retry: &Retry{By: "main/operator", ByUserID: sampleUserKey, DelayMS: 2000, Number: 2, Previous: sampleEffectID}}},
	"refused.about":             Refused{About: sampleAbout, Reason: ReasonExpired},
	"settled.about":             Settled{About: sampleAbout, Outcome: OutcomeSucceeded, Reason: ReasonClassified, Cost: Amounts{"usd_cents": 5000}, Evidence: sampleEvidence},
	"unknown.about":             Unknown{About: sampleAbout, Reason: ReasonTimeout},
	"completed.about":           Completed{About: sampleAbout, Outcome: OutcomeSucceeded, Reason: ReasonReconciled, Cost: Amounts{}, Evidence: sampleEvidence},
	"returned.fee":              Returned{Cost: Amounts{"usd_cents": 300}, Charged: Amounts{"usd_cents": 300}, ProviderRef: "po_1", Evidence: sampleEvidence},
	"evidence-deferred.success": EvidenceDeferred{Outcome: OutcomeSucceeded, Means: MeansCompleted, StatedCost: Amounts{"usd_cents": 5000}, Evidence: sampleEvidence},
	"payload-shredded.deleted":  PayloadShredded{By: "main/operator", AlreadyDeleted: true},

	"prepared.from-gap": Prepared{Payload: samplePayload, OnPermit: OnPermitAdmit, Context: Context{V: 1},
		Binding: Binding{V: 1, FromGap: &FromGap{KeyChanges: 1, Since: mustParseInstant("2026-03-13T09:26:53Z")}}},
	"ledger-recovered.lists": LedgerRecovered{From: "place", NewFingerprint: ZeroDigest, OldFingerprint: ZeroDigest,
		Confirmed: &PlaceConfirmed{Allowed: []OperationName{"pay"}, Lists: []SentList{{HasBusinessKeys: true, Operation: "pay"}}, Node: "a", Place: "vm:/srv/effectd"}},

	"prepared.queued": Prepared{Payload: samplePayload, OnPermit: OnPermitAdmit, QueuedAt: mustParseInstant("2026-04-13T09:26:53Z"), Context: Context{V: 1}, Binding: Binding{V: 1}},
	"settled.stated":  Settled{Outcome: OutcomeFailed, Reason: ReasonClassified, Cost: Amounts{"usd_cents": 0}, StatedCost: Amounts{"usd_cents": 0}, Evidence: sampleEvidence},
	"completed.released": Completed{Outcome: OutcomeFailed, Reason: ReasonReconciled, Cost: Amounts{}, Released: Amounts{"usd_cents": 1999},
		StatedCost: Amounts{"usd_cents": 0}, Evidence: sampleEvidence},
	"contradicted.differs": Contradicted{Outcome: OutcomeSucceeded, Means: MeansCompleted, ProviderRef: "po_88123", Cost: Amounts{"usd_cents": 1999},
		StatedCost: Amounts{"usd_cents": 1999}, Differs: []Difference{DiffersInOutcome, DiffersInProviderRef, DiffersInCost}, Evidence: sampleEvidence},
	"task-amended.no-limits": TaskAmended{Revision: 3, Limits: new([]TaskLimit)},
	"settled.cleanup": Settled{Outcome: OutcomeSucceeded, Means: MeansAccepted, Reason: ReasonClassified, Cost: Amounts{},
		Evidence: Evidence{Source: "adapter", Cleanup: &Cleanup{By: "cgroup", Killed: 2, Over: true}}},
	"unknown.cleanup": Unknown{Reason: ReasonAdapterError, Evidence: &Evidence{Source: "adapter", Cleanup: &Cleanup{By: "subreaper"}}},
	"prepared.previewed": Prepared{
		Binding: sampleBinding, BindingDigest: DigestOf(sampleBinding), RequestSHA256: digestString("request"), Context: sampleContext,
		Payload: samplePayload, OnPermit: OnPermitHold, Preview: Raw(`{"balance":120000}`),
		Previewed: &Previewed{At: mustParseInstant("2026-03-14T09:26:53Z"), SHA256: digestString("answer"), Guarantees: "nothing", CheckedAgain: "the balance, by the service"},
	},
	"ledger-opened.format": LedgerOpened{
		Format: 2, LedgerID: sampleLedgerID, Writer: sampleWriter, Node: "node-a", Program: "effectd/1.0.0", StoreFingerprint: digestString("store"),
		Limits: Limits{Profile: "local", EffectRecords: 10_000, LiveBytes: 64 << 20, RecordBytes: 64 << 10, LogBytes: 8 << 30,
			PreparedPerPrincipal: 1000, RequestsInFlight: 1024, PermitTTLMS: 600_000},
	},
	"task-opened.lives": TaskOpened{
		Budgets: Amounts{"effects": 1000}, Holders: []Actor{"main/producer"}, ExpiresAt: mustParseInstant("2026-03-14T17:26:53Z"), ExpiresInMS: 28_800_000,
	},
	"ledger-opened.store": LedgerOpened{
		Format: 2, LedgerID: sampleLedgerID, Writer: sampleWriter, Node: "node-a", Program: "effectd/1.0.0", StoreFingerprint: digestString("store"),
		Store: Store{Kind: StoreExternal, Replicas: 3, Sync: SyncServer},
		Limits: Limits{Profile: "local", EffectRecords: 10_000, LiveBytes: 64 << 20, RecordBytes: 64 << 10, LogBytes: 8 << 30,
			PreparedPerPrincipal: 1000, RequestsInFlight: 1024, PermitTTLMS: 600_000},
	},
	"ledger-opened.handover": LedgerOpened{
		Format: 8, Handover: true, LedgerID: sampleLedgerID, Writer: sampleWriter, Node: "node-b", Program: "effectd/1.0.0", StoreFingerprint: digestString("store"),
		Limits: Limits{Profile: "local", EffectRecords: 10_000, LiveBytes: 64 << 20, RecordBytes: 64 << 10, LogBytes: 8 << 30},
	},
	"ledger-opened.standby": LedgerOpened{
		Format: 2, LedgerID: sampleLedgerID, Writer: sampleWriter, Node: "node-b", Program: "effectd/1.0.0", Standby: true, StoreFingerprint: digestString("store"),
		Limits: Limits{Profile: "local", EffectRecords: 10_000, LiveBytes: 64 << 20, RecordBytes: 64 << 10, LogBytes: 8 << 30,
			PreparedPerPrincipal: 1000, RequestsInFlight: 1024, PermitTTLMS: 600_000},
	},
	"refused.errors": Refused{Reason: ReasonPolicyDenied, Errors: &[]PolicyError{{Policy: "large", Says: "context.payload.memo is absent"}}},
	"permitted.errors": Permitted{Permit: Permit{
		V: Format, ID: samplePermitID, EffectID: sampleEffectID, BindingDigest: DigestOf(sampleBinding), MaxCost: sampleBinding.MaxCost, ExpiresAt: mustParseInstant("2026-03-14T09:36:53Z"),
		Authorization: Authorization{V: Format, Kind: AuthorizationPolicy, PolicyRevision: 3, PolicySHA256: digestString("policy"), CedarRequest: Raw(`{"action":"commit"}`),
			Determining: []string{"producers"}, Decision: "allow", Errors: []PolicyError{{Policy: "small", Says: "context.payload.memo is absent"}}},
	}},
	"permitted.passkey": Permitted{Permit: Permit{
		V: Format, ID: samplePermitID, EffectID: sampleEffectID, BindingDigest: DigestOf(sampleBinding), Authorization: sampleAuthorization, MaxCost: sampleBinding.MaxCost,
		ExpiresAt: mustParseInstant("2026-03-14T09:36:53Z"), Statement: `{"v":1}`, Batch: `{"v":2}`, PublicKey: "a2V5", WebAuthn: sampleWebAuthn}},
	"refused.passkey": Refused{Reason: ReasonApprovalDenied, By: "main/approver", Statement: `{"v":1}`, Batch: `{"v":2}`, PublicKey: "a2V5", WebAuthn: sampleWebAuthn},
	"settled.passkey": Settled{Outcome: OutcomeNoEffect, Reason: ReasonOperatorEstablished, Cost: Amounts{}, Evidence: sampleEvidence, Statement: `{"v":1}`,
		PublicKey: "a2V5", WebAuthn: sampleWebAuthn},
	"completed.passkey": Completed{Outcome: OutcomeFailed, Reason: ReasonOperatorEstablished, Cost: Amounts{}, Evidence: sampleEvidence, Statement: `{"v":1}`,
		PublicKey: "a2V5", WebAuthn: sampleWebAuthn},
	"permitted.credential": Permitted{Permit: Permit{
		V: Format, ID: samplePermitID, EffectID: sampleEffectID, BindingDigest: DigestOf(sampleBinding), CredentialSHA256: digestString("credential"),
		Authorization: sampleAuthorization, MaxCost: sampleBinding.MaxCost, ExpiresAt: mustParseInstant("2026-03-14T09:36:53Z")}},
	"permitted.query": Permitted{Permit: Permit{
		V: Format, ID: samplePermitID, EffectID: sampleEffectID, BindingDigest: DigestOf(sampleBinding), QueryCredentialSHA256: digestString("query"),
		Authorization: sampleAuthorization, MaxCost: sampleBinding.MaxCost, ExpiresAt: mustParseInstant("2026-03-14T09:36:53Z")}},
	"task-opened.require": TaskOpened{Budgets: Amounts{"effects": 7}, Holders: []Actor{"main/producer"}, ExpiresAt: mustParseInstant("2026-04-01T00:00:00Z"),
		Require: []Guarantee{GuaranteeConclusiveAbsence, GuaranteeQuery}},
	"prepared.require": Prepared{
		Binding: sampleBinding, BindingDigest: DigestOf(sampleBinding), RequestSHA256: digestString("request"), Context: sampleContext,
		Payload: samplePayload, OnPermit: OnPermitAdmit, Require: []Guarantee{GuaranteeConclusiveAbsence, GuaranteeQuery},
	},
	"access-changed.former": AccessChanged{Revision: 7, Users: []User{{Tenant: "main", Principal: "producer", Role: RoleProducer, PublicKey: "UB", ID: "UA", FormerKey: "UA", FormerUntil: mustParseInstant("2026-03-15T00:00:00Z")}}},
	"prepared.traced": Prepared{
		Binding: sampleBinding, BindingDigest: DigestOf(sampleBinding), RequestSHA256: digestString("request"), Context: sampleContext,
		Payload: samplePayload, OnPermit: OnPermitAdmit, Traceparent: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
	},
	"prepared.tracestate": Prepared{
		Binding: sampleBinding, BindingDigest: DigestOf(sampleBinding), RequestSHA256: digestString("request"), Context: sampleContext,
		Payload: samplePayload, OnPermit: OnPermitAdmit, Traceparent: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
		Tracestate: "vendor=1",
	},
	"permitted.approvals": Permitted{Permit: Permit{
		V: Format, ID: samplePermitID, EffectID: sampleEffectID, BindingDigest: DigestOf(sampleBinding), MaxCost: sampleBinding.MaxCost, ExpiresAt: mustParseInstant("2026-03-14T09:36:53Z"),
		Authorization: Authorization{V: Format, Kind: AuthorizationApproval, PolicyRevision: 3, PolicySHA256: digestString("policy"), CedarRequest: Raw(`{"action":"request_approval"}`),
			Determining: []string{"producers"}, Decision: "allow", Approver: "main/approver", Approvals: []Digest{digestString("first statement")}},
	}},
	"access-changed.groups":      AccessChanged{Revision: 8, Users: []User{{Tenant: "main", Principal: "approver", Role: RoleApprover, PublicKey: sampleUserKey, Groups: []string{"finance"}}}},
	"run-cancelled.outcome":      RunCancelled{Outcome: RunOutcomeCancelled, Principal: "producer", Reason: "operator asked"},
	"reconcile-ended.unanswered": ReconcileEnded{AttemptID: sampleAttemptID, Result: AttemptInconclusive, Evidence: &sampleEvidence, Unanswered: true},
	"ledger-recovered.confirmed": LedgerRecovered{
		OldFingerprint: digestString("store"), NewFingerprint: digestString("store"), From: "place", LastGood: Position{Seq: 1041, Index: 5},
		HistoryMissing: true, Since: mustParseInstant("2026-03-14T09:20:00Z"),
		Confirmed: &PlaceConfirmed{Node: "node-a", Place: "host:/var/lib/effectd", Allowed: []OperationName{"note"}, HeadKey: "effectd/ledger/01JZ8M6A+c0ffee00+AWJ5dGVz"},
	},
	"unknown.history-missing": Unknown{Reason: ReasonHistoryMissing, Evidence: &sampleEvidence,
		Reservation: &Reservation{ReservationID: sampleReservationID, Lines: sampleReservation}},
	"prepared.subject": Prepared{
		Binding: sampleBinding, BindingDigest: DigestOf(sampleBinding), RequestSHA256: digestString("request"), Context: withSubject(sampleContext, "customer-17"),
		Payload: Raw(`{"account":"a-1"}`), OnPermit: OnPermitAdmit,
	},
	"access-changed.identity": AccessChanged{Revision: 3, Users: []User{
		{Tenant: "main", Principal: "auditor", Role: RoleAuditor, PublicKey: sampleUserKey, Log: new(bool)},
		{Tenant: "main", Principal: "producer", Role: RoleProducer, PublicKey: sampleUserKey, ID: sampleOriginalKey},
	}},
	"access-changed.expires": AccessChanged{Revision: 4, Users: []User{
		{Tenant: "main", Principal: "producer", Role: RoleProducer, PublicKey: sampleUserKey, ExpiresAt: mustParseInstant("2026-04-01T00:00:00Z")},
	}},
	"prepared.user": Prepared{
		Binding: sampleBinding, BindingDigest: DigestOf(sampleBinding), RequestSHA256: digestString("request"), Payload: samplePayload, OnPermit: OnPermitAdmit,
		Context: Context{V: Format, Tenant: "main", Principal: "producer", Auth: Auth{Source: "nkey", Strength: "signature", UserID: sampleOriginalKey},
			RunID: sampleContext.RunID, CausalID: sampleContext.CausalID},
	},
	"prepared.retry": Prepared{
		Binding: sampleRetryBinding(), BindingDigest: DigestOf(sampleRetryBinding()), RequestSHA256: digestString("request"), Context: sampleContext,
		Payload: samplePayload, OnPermit: OnPermitAdmit,
	},
	"prepared.replaces": Prepared{
		Binding: sampleReplacementBinding(), BindingDigest: DigestOf(sampleReplacementBinding()), RequestSHA256: digestString("request"),
		Context: sampleContext, Payload: samplePayload, OnPermit: OnPermitAdmit,
	},
	"prepared.business-key": Prepared{Binding: Binding{BusinessKey: "invoice/9931", MaxCost: Amounts{}}, Context: sampleContext},
	"permitted.duplicate": Permitted{Permit: Permit{MaxCost: Amounts{}, Authorization: Authorization{Kind: AuthorizationApproval, CedarRequest: Raw(`{}`),
		Determining: []string{"ask"}, Lifts: &Lifts{DuplicateOf: "01JZ8M6B7C8D9E0F1G2H3J4K52"}}}},
	"refused.refusal":     Refused{Reason: ReasonPolicyDenied, Refusal: &Refusal{Policies: []string{"large"}, Reason: "above 100.00"}},
	"completed.zero-cost": Completed{Outcome: OutcomeFailed, Reason: ReasonReconciled, Cost: Amounts{}, Evidence: sampleEvidence, ZeroCost: true},
	"settled.retry": Settled{Outcome: OutcomeNoEffect, Reason: ReasonClassified, Cost: Amounts{}, Retry: true, RetryAfterMS: 2000,
		Evidence: Evidence{Source: "adapter", Status: 429, Rule: "outcomes[1]", Result: Raw(`{"code":"rate_limit"}`)}},
	"settled.sealed-result": Settled{Outcome: OutcomeSucceeded, Reason: ReasonClassified, Cost: Amounts{},
		Evidence: Evidence{Source: "adapter", Status: 201, Rule: "outcomes[0]", ResultSealed: "c2VhbGVk"}},
	"prepared.protected": Prepared{
		Binding: sampleBinding, BindingDigest: DigestOf(sampleBinding), RequestSHA256: digestString("request"), Context: sampleContext,
		PayloadRef: "effects.payload.main." + string(sampleBinding.PayloadSHA256), Exposed: Raw(`{"account":"a-1"}`), OnPermit: OnPermitAdmit,
	},
}

// sampleRetryBinding returns a sample binding that sets References and Retry, which were added in
// log format 3.
func sampleRetryBinding() Binding {
	b := sampleBinding
	b.References = References{
		"charge":   {EffectID: "01JZ8M6B7C8D9E0F1G2H3J4K50", ProviderRef: "ch_88123", Result: Raw(`{"amount":1999}`)},
		"customer": {EffectID: "01JZ8M6B7C8D9E0F1G2H3J4K51"},
	}
	b.Retry = &Retry{FirstCausalID: "invoice-9931", FirstClaimAt: mustParseInstant("2026-03-14T09:20:00Z"),
		FirstEffectID: "01JZ8M6B7C8D9E0F1G2H3J4K52", Number: 3, Previous: "01JZ8M6B7C8D9E0F1G2H3J4K53"}
	return b
}

// sampleReplacementBinding returns a sample binding whose link has the members of log format 6.
func sampleReplacementBinding() Binding {
	b := sampleBinding
	b.Retry = &Retry{FirstCausalID: "invoice-9931", FirstEffectID: "01JZ8M6B7C8D9E0F1G2H3J4K52", KeyChanges: 1, KeyEffectID: b.EffectID,
		Number: 2, Previous: "01JZ8M6B7C8D9E0F1G2H3J4K52", Replaces: true}
	return b
}

// sampleEvent returns an event that carries d and has all of its envelope fields set.
func sampleEvent(d Data) Event {
	return Event{
		V: Format, ID: "01JZ8M6BBB" + EventID(strings.Repeat("0", 16)), Type: d.Type(), Time: mustParseInstant("2026-03-14T09:26:53.589793238Z"),
		Tenant: "main", Actor: "main/producer", EffectID: sampleEffectID, Operation: "charge", TaskID: "invoices-march",
		RunID: sampleContext.RunID, CausalID: sampleContext.CausalID, IntentSHA256: DigestOf(sampleIntent), Data: d,
	}
}

// sampleEntry returns an entry with one event for each value in sampleData.
func sampleEntry() Entry {
	e := Entry{V: Format, LedgerID: sampleLedgerID, Seq: 1042, Prev: digestString("previous"), Time: mustParseInstant("2026-03-14T09:26:53.589793238Z"), Writer: sampleWriter}
	for _, d := range sampleData {
		e.Events = append(e.Events, sampleEvent(d))
	}
	return e
}

// typicalEntry returns an entry that contains the events of a single effect, like those that the
// ledger writes for a typical request.
func typicalEntry() Entry {
	e := sampleEntry()
	e.Events = nil
	authorization := sampleAuthorization
	authorization.Kind, authorization.Approver, authorization.StatementSHA256 = AuthorizationPolicy, "", ""
	for _, d := range []Data{
		Prepared{Binding: sampleBinding, BindingDigest: DigestOf(sampleBinding), RequestSHA256: digestString("request"), Context: sampleContext,
			Payload: samplePayload, OnPermit: OnPermitAdmit},
		Permitted{Permit: Permit{V: Format, ID: samplePermitID, EffectID: sampleEffectID, BindingDigest: DigestOf(sampleBinding),
			Authorization: authorization, MaxCost: sampleBinding.MaxCost, ExpiresAt: mustParseInstant("2026-03-14T09:36:53Z")}},
		sampleData[11], sampleData[12],
		Settled{Outcome: OutcomeSucceeded, Means: MeansCompleted, Reason: ReasonClassified, Evidence: sampleEvidence,
			Cost: Amounts{"effects": 1, "usd_cents": 1999}, ProviderRef: "ch_88123"},
	} {
		e.Events = append(e.Events, sampleEvent(d))
	}
	return e
}

func withSubject(c Context, subject string) Context {
	c.Subject = subject
	return c
}
