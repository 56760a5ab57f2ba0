package events

// Named identifier types. All are opaque strings, and knowing an identifier does not grant any
// access.
type (
	// LedgerID is the ULID that is assigned to a ledger when it is created. It never changes.
	LedgerID string
	// EventID is the ULID of one event.
	EventID string
	// EffectID is the ULID that the ledger assigns to an effect, which is one intended external
	// action.
	EffectID string
	// TaskID identifies a task in a task tree. The ID is chosen by the user who opens the task.
	TaskID string
	// RunID identifies a run, which is the group of effects from one invocation of a program or
	// agent. The ID is chosen by the producer.
	RunID string
	// CausalID identifies one step of a run. The ID is chosen by the producer.
	CausalID string
	// PermitID is the ULID of a permit.
	PermitID string
	// ReservationID is the ULID of the budget reservation that is made when an effect is admitted.
	ReservationID string
	// ReceiptID is "rc_" followed by the digest of the receipt's other fields.
	ReceiptID string
	// AttemptID is the ULID of one reconciliation attempt.
	AttemptID string
	// Tenant is the name of a tenant. Tenant, Principal, OperationName and Unit are NATS subject
	// tokens (see [ValidToken]).
	Tenant string
	// Principal is the name of a user within a tenant.
	Principal string
	// OperationName is the name of a registered operation.
	OperationName string
	// Unit is the unit in which a budget is counted, such as "usd_cents".
	Unit string
	// Digest is a SHA-256 hash, encoded as 64 lower-case hexadecimal characters.
	Digest string
	// IdempotencyKey is "ek_" followed by a digest derived from the effect.
	IdempotencyKey string
	// Incarnation is a ULID that identifies one lifetime of a node's process, from startup to exit.
	Incarnation string
	// Actor identifies the user who caused an event, as "<tenant>/<principal>".
	Actor string
)

// ZeroDigest is the value of [Entry.Prev] in the first entry.
const ZeroDigest Digest = "0000000000000000000000000000000000000000000000000000000000000000"

// Names that are reserved for the ledger and cannot be assigned to users.
const (
	SystemTenant    Tenant    = "_"
	SystemPrincipal Principal = "ledger"
	SystemActor     Actor     = "_/ledger"
)

// MaxID is the maximum length of an identifier in a request, in bytes.
const MaxID = 256

// MaxAmount is the maximum amount of any unit. It equals 2^53−1, the largest integer that every
// JSON parser represents exactly.
const MaxAmount int64 = 1<<53 - 1

// Amounts maps a unit to an integer in [0, MaxAmount].
type Amounts map[Unit]int64

// ActorOf returns the actor for a principal, as used in events and task holder lists.
func ActorOf(t Tenant, p Principal) Actor { return Actor(string(t) + "/" + string(p)) }

// ValidToken reports whether s is a valid NATS subject token for use as a name. A valid token
// consists of 1 to 64 lowercase letters (a-z), digits, hyphens or underscores. The token "_" is
// reserved, so it is not valid.
func ValidToken(s string) bool {
	if len(s) == 0 || len(s) > 64 || s == string(SystemTenant) {
		return false
	}
	for i := range len(s) {
		c := s[i]
		if (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' && c != '_' {
			return false
		}
	}
	return true
}

// ValidDigest reports whether s is a SHA-256 in lower-case hexadecimal.
func ValidDigest(s string) bool {
	if len(s) != len(ZeroDigest) {
		return false
	}
	for i := range len(s) {
		if c := s[i]; (c < '0' || c > '9') && (c < 'a' || c > 'f') {
			return false
		}
	}
	return true
}
