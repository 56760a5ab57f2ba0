package rehearsal

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/binary"
	"math/big"
	"net/url"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// Device keeps a passkey, as the phone of an approver does. It signs with ES256.
type Device struct {
	ID     string
	Origin string
	key    *ecdsa.PrivateKey
}

// NewDevice is always the same device for a name and an origin.
func NewDevice(name, origin string) *Device {
	seed := sha256.Sum256([]byte(name))
	d := new(big.Int).SetBytes(seed[1:]) // less than the order of the curve
	raw := make([]byte, 32)
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), d.FillBytes(raw))
	if err != nil {
		panic(err)
	}
	return &Device{ID: encoded([]byte("credential of " + name)), Origin: origin, key: key}
}

func encoded(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

func (d *Device) host() string {
	at, err := url.Parse(d.Origin)
	if err != nil {
		panic(err)
	}
	return at.Hostname()
}

// Passkey is what the log has of it.
func (d *Device) Passkey() events.Passkey {
	der, err := x509.MarshalPKIXPublicKey(d.key.Public())
	if err != nil {
		panic(err)
	}
	return events.Passkey{ID: d.ID, Origin: d.Origin, PublicKey: encoded(der), RPID: d.host()}
}

// Said is what browser and device say of a signature.
type Said struct {
	Type, Challenge, Origin, Host string
	CrossOrigin                   bool
	Flags                         byte
}

// Sign signs a text, and says what is right unless somebody changes it.
func (d *Device) Sign(text string, change ...func(*Said)) *events.WebAuthn {
	s := Said{Type: "webauthn.get", Challenge: policy.Challenge(text), Origin: d.Origin, Host: d.host(), Flags: 0x1d}
	for _, f := range change {
		f(&s)
	}
	client := events.CanonicalOf(map[string]any{"type": s.Type, "challenge": s.Challenge, "origin": s.Origin, "crossOrigin": s.CrossOrigin})
	host := sha256.Sum256([]byte(s.Host))
	data := binary.BigEndian.AppendUint32(append(host[:], s.Flags), 0)
	signed := sha256.Sum256(client)
	sum := sha256.Sum256(append(data[:len(data):len(data)], signed[:]...))
	signature, err := d.key.Sign(nil, sum[:], crypto.SHA256) // the same one each time
	if err != nil {
		panic(err)
	}
	return &events.WebAuthn{AuthenticatorData: encoded(data), ClientDataJSON: encoded(client), CredentialID: d.ID, Signature: encoded(signature)}
}

// StatementNonce is one for a test: it needs no secret.
func StatementNonce(of string) string {
	sum := sha256.Sum256([]byte(of))
	return encoded(sum[:])
}

// AddPasskey registers the passkey of a device for a principal.
func (w *World) AddPasskey(c aggregate.Caller, d *Device) aggregate.AddPasskey {
	u, _ := w.State.User(c.Actor())
	return aggregate.AddPasskey{User: c.Actor(), UserID: u.Identity(), Passkey: d.Passkey()}
}

// SignedBy is a statement about an effect that a device signs. Changes are made to the statement before.
func (w *World) SignedBy(d *Device, c aggregate.Caller, id events.EffectID, decision string, changes ...func(map[string]any)) policy.Signed {
	statement := w.statement(c, id, decision)
	statement["nonce"] = StatementNonce(string(id) + decision)
	for _, change := range changes {
		change(statement)
	}
	text := string(events.CanonicalOf(statement))
	return policy.Signed{Statement: text, WebAuthn: d.Sign(text)}
}

// SignedTogether are statements about several effects, which a device signs at once.
func (w *World) SignedTogether(d *Device, c aggregate.Caller, decision string, ids ...events.EffectID) []policy.Signed {
	all, digests := make([]policy.Signed, len(ids)), make([]events.Digest, len(ids))
	for i, id := range ids {
		all[i].Statement = string(events.CanonicalOf(w.statement(c, id, decision)))
		digests[i] = events.DigestBytes([]byte(all[i].Statement))
	}
	batch := string(events.CanonicalOf(map[string]any{"v": 2, "ledger_id": LedgerID, "approver": c.Actor(), "decision": decision,
		"issued_at": w.At, "nonce": StatementNonce("batch"), "statements": digests}))
	for i := range all {
		all[i].Batch, all[i].WebAuthn = batch, d.Sign(batch)
	}
	return all
}

// Register is what a browser says of the new passkey, asked with a text.
func (d *Device) Register(text string) (w events.WebAuthn, publicKey string) {
	w = *d.Sign(text, func(s *Said) { s.Type, s.Flags = "webauthn.create", 0x5d })
	data, err := base64.RawURLEncoding.DecodeString(w.AuthenticatorData)
	if err != nil {
		panic(err)
	}
	id, _ := base64.RawURLEncoding.DecodeString(d.ID) // it was made from bytes
	data = binary.BigEndian.AppendUint16(append(data, make([]byte, 16)...), uint16(len(id)))
	point, err := d.key.PublicKey.Bytes()
	if err != nil {
		panic(err)
	}
	// The key in COSE: {1: EC2, 3: ES256, -1: P-256, -2: x, -3: y}.
	key := slices.Concat([]byte{0xa5, 1, 2, 3, 0x26, 0x20, 1, 0x21, 0x58, 32}, point[1:33], []byte{0x22, 0x58, 32}, point[33:])
	w.AuthenticatorData, w.Signature = encoded(slices.Concat(data, id, key)), ""
	return w, d.Passkey().PublicKey
}
