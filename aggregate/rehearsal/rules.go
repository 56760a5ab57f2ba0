package rehearsal

import (
	"crypto/ed25519"
	"encoding/base64"
	"fmt"
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/nats-io/nkeys"
)

// These are the users that [New] adds to a simulated ledger.
var (
	Producer = aggregate.Caller{Tenant: "main", Principal: "producer"}
	Other    = aggregate.Caller{Tenant: "main", Principal: "other"} // another producer
	Approver = aggregate.Caller{Tenant: "main", Principal: "approver"}
	Operator = aggregate.Caller{Tenant: "main", Principal: "operator"}
	Auditor  = aggregate.Caller{Tenant: "main", Principal: "auditor"}
	// a producer in another tenant
	Stranger = aggregate.Caller{Tenant: "side", Principal: "producer"}
	Foreman  = aggregate.Caller{Tenant: "side", Principal: "operator"}
)

// Policy is the default policy of a [World]. The "charge" and "note" operations do not require
// approval, but "wire" does. Requests for the account named "forbidden" are denied.
const Policy = `
permit(principal in Role::"producer", action == Action::"commit", resource == Operation::"charge");
permit(principal in Role::"producer", action == Action::"commit", resource == Operation::"note");
permit(principal in Role::"producer", action == Action::"request_approval", resource == Operation::"wire");
permit(principal in Role::"operator", action, resource);
permit(principal in Role::"auditor", action == Action::"observe", resource);
permit(principal in Role::"approver", action == Action::"observe", resource);
forbid(principal, action == Action::"commit", resource) when { context.payload has account && context.payload.account == "forbidden" };
forbid(principal, action == Action::"request_approval", resource) when { context.payload has account && context.payload.account == "forbidden" };
`

// DenyAll is a policy that denies every request except those from operators.
const DenyAll = `permit(principal in Role::"operator", action, resource);`

// ApproveAll is a policy under which every effect needs an approval.
const ApproveAll = DenyAll + `
permit(principal in Role::"producer", action == Action::"request_approval", resource);`

// chargeContract is the source of a contract that costs money and supports queries and
// resubmission.
const chargeContract = `name: charge
version: %d
description: Charge a card account.
input:
  type: object
  required: [account, amount]
  additionalProperties: false
  properties: {account: {type: string}, amount: {type: integer}}
resource: account/${payload.account}
exposes: [account, amount]
cost: {usd_cents: payload.amount}
expires: 10m
timeout: 2s
adapter:
  kind: http
  method: POST
  url: http://127.0.0.1:8099/charges
precondition: {header: If-Match, from: precondition.etag}
idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch_rejected: true}
outcomes:
  - {when: response.status == 200, outcome: succeeded}
reconcile:
  query: {method: GET, url: "http://127.0.0.1:8099/charges?key=${idempotency_key}"}
  rules:
    - {when: response.status == 200, outcome: succeeded}
    - {when: response.status == 404, not_found: true}
  not_found_is_conclusive: true
  settling_window: 5s
  resubmit_same_key: true
  auto: true
`

// noteContract is the source of a contract that has no cost and does not support reconciliation.
const noteContract = `name: note
version: 1
description: Post a note.
input: {type: object, properties: {account: {type: string}}}
resource: notes
exposes: [account]
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/notes"}
outcomes:
  - {when: response.status == 200, outcome: succeeded}
`

// wireContract is the source of a contract that requires approval and treats "not found" as
// inconclusive.
const wireContract = `name: wire
version: 1
description: Wire money.
input:
  type: object
  required: [account, amount]
  properties: {account: {type: string}, amount: {type: integer}}
resource: iban/${payload.account}
exposes: [account, amount]
cost: {usd_cents: payload.amount, wires: "1"}
expires: 1h
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/wires"}
outcomes:
  - {when: response.status == 200, outcome: succeeded}
reconcile:
  query: {method: GET, url: "http://127.0.0.1:8099/wires?key=${idempotency_key}"}
  rules:
    - {when: response.status == 200, outcome: succeeded}
    - {when: response.status == 404, not_found: true}
  not_found_is_conclusive: false
`

// Contracts returns the contracts that are registered in a [World] by default.
func Contracts() []*operation.Contract {
	return []*operation.Contract{Charge(1), Contract(noteContract), Contract(wireContract)}
}

// Charge returns the given version of the "charge" operation.
func Charge(version int64) *operation.Contract { return Contract(fmt.Sprintf(chargeContract, version)) }

// Contract compiles a contract, and panics if it is invalid.
func Contract(text string) *operation.Contract {
	c, err := operation.Compile("contract.yaml", []byte(text))
	if err != nil {
		panic(err)
	}
	return c
}

// Users returns the default users of a [World].
func Users() []events.User {
	row := func(c aggregate.Caller, r events.Role) events.User {
		public, _ := Key(c).PublicKey()
		return events.User{Tenant: c.Tenant, Principal: c.Principal, Role: r, PublicKey: public}
	}
	return []events.User{
		row(Approver, events.RoleApprover), row(Auditor, events.RoleAuditor), row(Operator, events.RoleOperator),
		row(Other, events.RoleProducer), row(Producer, events.RoleProducer),
		row(Foreman, events.RoleOperator), row(Stranger, events.RoleProducer),
	}
}

// Key returns a principal's key pair, which is derived deterministically from the principal's name.
func Key(c aggregate.Caller) nkeys.KeyPair {
	seed, err := nkeys.EncodeSeed(nkeys.PrefixByteUser, seedOf(c))
	if err != nil {
		panic(err)
	}
	pair, err := nkeys.FromSeed(seed)
	if err != nil {
		panic(err)
	}
	return pair
}

func seedOf(c aggregate.Caller) []byte {
	seed := make([]byte, ed25519.SeedSize)
	copy(seed, c.Actor())
	return seed
}

// A signer is the expanded form of a key pair, which an [nkeys.KeyPair] derives again for each use.
type signer struct {
	private ed25519.PrivateKey
	public  string
}

var signers sync.Map // by actor

// sign returns a principal's base64-encoded signature of text, and the principal's public key.
func sign(c aggregate.Caller, text string) (signature, public string) {
	known, _ := signers.Load(c.Actor())
	s, isKnown := known.(signer)
	if !isKnown {
		s.private = ed25519.NewKeyFromSeed(seedOf(c))
		s.public, _ = Key(c).PublicKey()
		signers.Store(c.Actor(), s)
	}
	return base64.StdEncoding.EncodeToString(ed25519.Sign(s.private, []byte(text))), s.public
}
