package keyring

import (
	"crypto/rand"
	"errors"
	"slices"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
)

// InUse identifies the keys that a ledger uses.
type InUse struct {
	// Changes lists the key changes in the log.
	Changes []events.KeyChanged
	// Payloads is the public key that the payload stream records, or "" if there is none.
	Payloads string
}

// Logged returns the newest public key of a kind that the log announces, or "".
func (u InUse) Logged(kind events.LedgerKey) (public string) {
	for _, c := range u.Changes {
		if c.Key == kind {
			public = c.PublicKey
		}
	}
	return public
}

func isReplaced(changes []events.KeyChanged, public string) bool {
	return slices.ContainsFunc(changes, func(c events.KeyChanged) bool { return c.Former == public })
}

// LacksHeadKey reports whether a directory has neither the ledger's signing key nor a successor that
// is waiting to be logged.
func (u InUse) LacksHeadKey(h *home.Home) bool {
	own, err := h.HeadKeys()
	if err != nil {
		return true
	}
	// An unlogged confirmation has its own key, which replaces any key in the log.
	logged := u.Logged(events.KeyOfHeads)
	return logged != "" && !h.Unsaid() && !slices.ContainsFunc(own, func(v checkpoint.Verifier) bool { return v.String() == logged })
}

// LacksPayloadKey reports whether a directory cannot decrypt new payloads, or would encrypt with a
// key that has been replaced.
func (u InUse) LacksPayloadKey(h *home.Home) bool { return !u.fitsPayloads(readPayloadKeys(h)) }

func (u InUse) fitsPayloads(keys []Key) bool {
	has := func(public string) bool { return public == "" || (&Keyring{Keys: keys}).Has(public) }
	return has(u.Payloads) && has(u.Logged(events.KeyOfPayloads)) && (len(keys) == 0 || !isReplaced(u.Changes, keys[0].Public))
}

// readPayloadKeys returns no keys if the file is missing or invalid.
func readPayloadKeys(h *home.Home) []Key {
	text, _ := h.PayloadKey()
	defer clear(text)
	keys, _ := ParsePayloadKeys(text)
	return keys
}

// Install writes those of the ledger's keys that a directory lacks and the keyring has (invariant
// K4).
func (k *Keyring) Install(h *home.Home, u InUse, now events.Instant) error {
	return errors.Join(
		h.ReplaceKey(events.KeyOfHeads, u.Changes, now, func() []byte { return k.chooseHeadKey(h, u) }),
		h.ReplaceKey(events.KeyOfPayloads, u.Changes, now, func() []byte { return k.choosePayloadKeys(h, u) }))
}

func (k *Keyring) chooseHeadKey(h *home.Home, u InUse) []byte {
	if !u.LacksHeadKey(h) {
		return nil
	}
	logged := u.Logged(events.KeyOfHeads)
	for _, key := range k.Keys {
		isFirst := !slices.ContainsFunc(k.Changes, func(c events.KeyChanged) bool { return c.PublicKey == key.Public })
		if key.Kind == events.KeyOfHeads && (key.Public == logged || logged == "" && isFirst) {
			return []byte(key.Secret)
		}
	}
	return nil
}

func (k *Keyring) choosePayloadKeys(h *home.Home, u InUse) []byte {
	own := readPayloadKeys(h)
	if u.fitsPayloads(own) {
		return nil
	}
	// The stream can be ahead of the log, because a node records a new key there first.
	current := u.Payloads
	if current == "" || isReplaced(u.Changes, current) {
		current = u.Logged(events.KeyOfPayloads)
	}
	all := &Keyring{Keys: k.NewestFirst(events.KeyOfPayloads)}
	all.Add(&Keyring{Keys: own})
	i := slices.IndexFunc(all.Keys, func(key Key) bool { return key.Public == current })
	if i < 0 {
		return nil
	}
	keys := slices.Concat(all.Keys[i:i+1], all.Keys[:i], all.Keys[i+1:])
	if !u.fitsPayloads(keys) {
		return nil
	}
	return FormatPayloadKeys(keys)
}

// Generate returns the first keys of a new ledger. It uses the directory's payload key, if there is
// one.
func Generate(h *home.Home, id events.LedgerID) (*Keyring, error) {
	k := &Keyring{LedgerID: id}
	if err := k.addPayloadKeys(h); err != nil {
		return nil, err
	}
	if len(k.Keys) == 0 {
		pair, err := nkeys.CreateCurveKeys()
		if err != nil {
			return nil, err
		}
		defer pair.Wipe()
		seed, err := pair.Seed()
		if err == nil {
			k.Keys, err = ParsePayloadKeys(seed)
		}
		if err != nil {
			return nil, err
		}
	}
	secret, err := checkpoint.NewKey(rand.Reader, id)
	if err != nil {
		return nil, err
	}
	key, err := checkpoint.ParseKey(secret)
	if err != nil {
		return nil, err
	}
	k.Keys = append(k.Keys, Key{Kind: events.KeyOfHeads, Public: key.Verifier.String(), Secret: secret + "\n"})
	return k, nil
}
