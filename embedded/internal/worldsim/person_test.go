package worldsim

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"sync"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

const tenant events.Tenant = "main"

// A person is a user of the ledger. A successor with the same name is another person.
type person struct {
	name   events.Principal
	role   events.Role
	groups []string
	key    *signingKey
	isGone bool

	passkey *rehearsal.Device // nil unless one is registered
	token   string            // the ID of the person's bearer token, if any
}

type signingKey struct {
	private ed25519.PrivateKey
	public  string
}

// signingKeys holds the keys by the text that they are derived from.
var signingKeys sync.Map

func (w *world) hire(name events.Principal, role events.Role, groups ...string) {
	source := fmt.Sprint(name, len(w.people))
	key, ok := signingKeys.Load(source)
	if !ok {
		seed := sha256.Sum256([]byte(source))
		private := ed25519.NewKeyFromSeed(seed[:])
		key = &signingKey{private, string(must(nkeys.Encode(nkeys.PrefixByteUser, private.Public().(ed25519.PublicKey))))}
		signingKeys.Store(source, key)
	}
	w.people = append(w.people, &person{name: name, role: role, groups: groups, key: key.(*signingKey)})
}

func (w *world) staff(role events.Role) []*person {
	return filter(w.people, func(p *person) bool { return p.role == role && !p.isGone })
}

// anyone returns a current user with the given role. Every role always has one.
func (w *world) anyone(role events.Role) *person { return pick(w, w.staff(role)...) }

func (w *world) operator() *person { return w.anyone(events.RoleOperator) }

func (p *person) caller() aggregate.Caller {
	return aggregate.Caller{Tenant: tenant, Principal: p.name}
}

func (p *person) actor() events.Actor { return p.caller().Actor() }

func (p *person) sign(text string) string {
	return base64.StdEncoding.EncodeToString(ed25519.Sign(p.key.private, []byte(text)))
}

// newRequest returns a request of p. A user who has a bearer token uses it most of the time.
func (w *world) newRequest(p *person, verb wire.Verb, body any) endpoint.Request {
	r := endpoint.Request{Caller: endpoint.Caller(p.caller()), Verb: verb, Body: events.CanonicalOf(body)}
	if p.token != "" && !hasPassed(w.rules.tokenEnd(p.token), w.now()) && w.chance(0.7) {
		w.count(tokenUsed)
		r.TokenID = p.token
	}
	return r
}
