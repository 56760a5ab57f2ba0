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

// Device simulates an authenticator with one passkey, such as an approver's phone. It signs with
// ES256.
type Device struct {
	ID     string
	Origin string
	key    *ecdsa.PrivateKey
}

// NewDevice returns a device whose key is derived from name.
func NewDevice(name, origin string) *Device {
	seed := sha256.Sum256([]byte(name))
	// dropping one byte keeps the scalar below the curve's order
	d := new(big.Int).SetBytes(seed[1:])
	raw := make([]byte, 32)
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), d.FillBytes(raw))
	if err != nil {
		panic(err)
	}
	return &Device{ID: encodeBase64([]byte("credential of " + name)), Origin: origin, key: key}
}

func encodeBase64(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

func (d *Device) host() string {
	at, err := url.Parse(d.Origin)
	if err != nil {
		panic(err)
	}
	return at.Hostname()
}

// Passkey returns the device's passkey as the log stores it.
func (d *Device) Passkey() events.Passkey {
	der, err := x509.MarshalPKIXPublicKey(d.key.Public())
	if err != nil {
		panic(err)
	}
	return events.Passkey{ID: d.ID, Origin: d.Origin, PublicKey: encodeBase64(der), RPID: d.host()}
}

// Said contains the client data and authenticator data that a [Device] signs.
type Said struct {
	Type, Challenge, Origin, Host string
	CrossOrigin                   bool
	Flags                         byte
}

// Sign returns a WebAuthn assertion for text. The assertion is valid unless a `change` function
// modifies it.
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
	// without a random source, signing is deterministic
	signature, err := d.key.Sign(nil, sum[:], crypto.SHA256)
	if err != nil {
		panic(err)
	}
	return &events.WebAuthn{AuthenticatorData: encodeBase64(data), ClientDataJSON: encodeBase64(client), CredentialID: d.ID, Signature: encodeBase64(signature)}
}

// StatementNonce returns a deterministic statement nonce for tests.
func StatementNonce(of string) string {
	sum := sha256.Sum256([]byte(of))
	return encodeBase64(sum[:])
}

// AddPasskey returns a command that registers a device's passkey for a principal.
func (w *World) AddPasskey(c aggregate.Caller, d *Device) aggregate.AddPasskey {
	u, _ := w.State.User(c.Actor())
	return aggregate.AddPasskey{User: c.Actor(), UserID: u.Identity(), Passkey: d.Passkey()}
}

// SignedBy returns a statement about an effect, signed by a device. The `changes` functions modify
// the statement before it is signed.
func (w *World) SignedBy(d *Device, c aggregate.Caller, id events.EffectID, decision string, changes ...func(map[string]any)) policy.Signed {
	statement := w.buildStatement(c, id, decision)
	statement["nonce"] = StatementNonce(string(id) + decision)
	for _, change := range changes {
		change(statement)
	}
	text := string(events.CanonicalOf(statement))
	return policy.Signed{Statement: text, WebAuthn: d.Sign(text)}
}

// SignedTogether returns statements about several effects, signed by a device as one batch.
func (w *World) SignedTogether(d *Device, c aggregate.Caller, decision string, ids ...events.EffectID) []policy.Signed {
	all, digests := make([]policy.Signed, len(ids)), make([]events.Digest, len(ids))
	for i, id := range ids {
		all[i].Statement = string(events.CanonicalOf(w.buildStatement(c, id, decision)))
		digests[i] = events.DigestBytes([]byte(all[i].Statement))
	}
	batch := string(events.CanonicalOf(map[string]any{"v": 2, "ledger_id": LedgerID, "approver": c.Actor(), "decision": decision,
		"issued_at": w.At, "nonce": StatementNonce("batch"), "statements": digests}))
	for i := range all {
		all[i].Batch, all[i].WebAuthn = batch, d.Sign(batch)
	}
	return all
}

// Register returns the response that a browser would send when it registers the device's passkey.
// The challenge is derived from `text`.
func (d *Device) Register(text string) (w events.WebAuthn, publicKey string) {
	w = *d.Sign(text, func(s *Said) { s.Type, s.Flags = "webauthn.create", 0x5d })
	data, err := base64.RawURLEncoding.DecodeString(w.AuthenticatorData)
	if err != nil {
		panic(err)
	}
	// cannot fail, because NewDevice encoded the ID
	id, _ := base64.RawURLEncoding.DecodeString(d.ID)
	data = binary.BigEndian.AppendUint16(append(data, make([]byte, 16)...), uint16(len(id)))
	point, err := d.key.PublicKey.Bytes()
	if err != nil {
		panic(err)
	}
	// Encode the public key in COSE format: {1: EC2, 3: ES256, -1: P-256, -2: x, -3: y}.
	key := slices.Concat([]byte{0xa5, 1, 2, 3, 0x26, 0x20, 1, 0x21, 0x58, 32}, point[1:33], []byte{0x22, 0x58, 32}, point[33:])
	w.AuthenticatorData, w.Signature = encodeBase64(slices.Concat(data, id, key)), ""
	return w, d.Passkey().PublicKey
}
