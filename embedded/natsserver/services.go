package natsserver

import (
	"crypto/hkdf"
	"crypto/sha256"
	"fmt"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A Service identifies one of effectd's own connections. Each service has a separate key,
// permissions and inbox.
type Service string

// A node opens a separate connection for each of these services.
const (
	// Ledger writes the log and reads streams. It cannot subscribe to users' subjects.
	Ledger Service = "ledger"
	// Answer serves user requests. It can publish only replies.
	Answer Service = "answer"
	// Dispatch sends requests to executors. It is the only service that executors can reply to.
	Dispatch Service = "dispatch"
)

// Services lists every service.
func Services() []Service { return []Service{Ledger, Answer, Dispatch} }

// PermissionsOfService returns a service's NATS permissions.
func PermissionsOfService(s Service) Permissions {
	own := serviceInbox(s) + ".>"
	switch s {
	case Ledger:
		return Permissions{
			Publish: []string{wire.LogSubject, eventSubjects, deniedSubjects, sealedSubjects, wire.HeadSubject, wire.NodePrefix + ">",
				jetStreamAPI + ">", jetStreamAck + ">", jetStreamSnapshots, own},
			Subscribe: []string{wire.NodePrefix + ">", own},
		}
	case Answer:
		return Permissions{
			Publish:   []string{wire.CrossAccountPrefix + ">", wire.InboxPrefix + ">"},
			Subscribe: []string{wire.APIPrefix + ">", wire.AuthorityPattern, monitorSubject, own},
		}
	case Dispatch:
		return Permissions{Publish: []string{wire.ExecPrefix + ">"}, Subscribe: []string{own}}
	}
	return Permissions{}
}

// account returns the name of the service's account. The services that exchange requests with users
// share their account (invariant N12), except for [Dispatch] on the embedded server.
func (s Service) account() string {
	if s == Ledger || s == gateService {
		return LedgerAccount
	}
	return UsersAccount
}

// ProbeInbox begins the only subjects on which the [Answer] service reaches the [Ledger] service.
// One more token follows it. The messages only show that a route exists.
var ProbeInbox = serviceInbox(Ledger) + ".probe."

func serviceInbox(s Service) string { return wire.Inbox(events.SystemTenant, events.Principal(s)) }

// ServiceKeys derives the keys of all services from the nkey seed of the [Ledger] service, so that
// the owner needs only one key file. The caller is responsible for wiping the seed from memory.
func ServiceKeys(seed []byte) (map[Service]nkeys.KeyPair, error) {
	prefix, raw, err := nkeys.DecodeSeed(seed)
	if err != nil || prefix != nkeys.PrefixByteUser {
		return nil, fmt.Errorf("service keys: expected the seed of a user nkey")
	}
	defer clear(raw)
	keys := make(map[Service]nkeys.KeyPair)
	for _, s := range Services() {
		secret := raw
		if s != Ledger {
			if secret, err = hkdf.Key(sha256.New, raw, nil, "effectd service "+string(s), len(raw)); err != nil {
				return nil, fmt.Errorf("service keys: %w", err)
			}
		}
		if keys[s], err = nkeys.FromRawSeed(nkeys.PrefixByteUser, secret); err != nil {
			return nil, fmt.Errorf("service keys: %w", err)
		}
	}
	return keys, nil
}

// ServicePublicKeys returns the public keys of the key pairs returned by [ServiceKeys], in the form
// that [Config] expects.
func ServicePublicKeys(keys map[Service]nkeys.KeyPair) (map[Service]string, error) {
	out := make(map[Service]string, len(keys))
	for s, k := range keys {
		pub, err := k.PublicKey()
		if err != nil {
			return nil, fmt.Errorf("service %s: %w", s, err)
		}
		out[s] = pub
	}
	return out, nil
}
