package policy_test

import (
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

const (
	origin = "https://ledger.example.org:8443"
	text   = `{"v":1}`
)

// A passkey signature is valid only for the text that was signed and the origin that was
// registered, and only if the device verified the user.
func TestVerifyPasskey(t *testing.T) {
	phone := rehearsal.NewDevice("phone", origin)
	if err := policy.CheckPasskey(phone.Passkey()); err != nil {
		t.Fatal(err)
	}
	if err := policy.VerifyPasskey(text, *phone.Sign(text), phone.Passkey()); err != nil {
		t.Fatal(err)
	}
	for name, wrong := range map[string]func(*rehearsal.Said){
		"another text":         func(s *rehearsal.Said) { s.Challenge = policy.Challenge(`{"v":2}`) },
		"a registration":       func(s *rehearsal.Said) { s.Type = "webauthn.create" },
		"another origin":       func(s *rehearsal.Said) { s.Origin = "https://ledger.example.com:8443" },
		"another port":         func(s *rehearsal.Said) { s.Origin = "https://ledger.example.org" },
		"a cross-origin frame": func(s *rehearsal.Said) { s.CrossOrigin = true },
		"another host":         func(s *rehearsal.Said) { s.Host = "example.org" },
		"no user presence":     func(s *rehearsal.Said) { s.Flags = 0x04 },
		"no user verification": func(s *rehearsal.Said) { s.Flags = 0x01 },
		"no user flags":        func(s *rehearsal.Said) { s.Flags = 0x40 },
	} {
		if err := policy.VerifyPasskey(text, *phone.Sign(text, wrong), phone.Passkey()); err == nil {
			t.Errorf("%s is accepted", name)
		}
	}
	other := rehearsal.NewDevice("other phone", origin)
	if policy.VerifyPasskey(text, *other.Sign(text), phone.Passkey()) == nil {
		t.Error("another passkey is accepted")
	}
	stolen := *other.Sign(text)
	stolen.CredentialID = phone.ID
	if policy.VerifyPasskey(text, stolen, phone.Passkey()) == nil {
		t.Error("another passkey is accepted under the id of the registered one")
	}
}

// Changing any character of a WebAuthn assertion makes it fail verification.
func TestAlteredPasskeySignatureIsRejected(t *testing.T) {
	phone := rehearsal.NewDevice("phone", origin)
	for name, member := range map[string]func(*events.WebAuthn) *string{
		"authenticator_data": func(w *events.WebAuthn) *string { return &w.AuthenticatorData },
		"client_data_json":   func(w *events.WebAuthn) *string { return &w.ClientDataJSON },
		"credential_id":      func(w *events.WebAuthn) *string { return &w.CredentialID },
		"signature":          func(w *events.WebAuthn) *string { return &w.Signature },
	} {
		good := *member(phone.Sign(text))
		for i := range len(good) + 1 {
			w := phone.Sign(text)
			altered := good + "A"
			if i < len(good) {
				c := "A"
				if good[i] == 'A' {
					c = "B"
				}
				altered = good[:i] + c + good[i+1:]
			}
			*member(w) = altered
			if policy.VerifyPasskey(text, *w, phone.Passkey()) == nil {
				t.Fatalf("%s is accepted with character %d changed", name, i)
			}
		}
	}
}

// EdDSA and RS256 passkeys are supported in addition to ES256.
func TestPasskeyAlgorithms(t *testing.T) {
	phone := rehearsal.NewDevice("phone", origin)
	_, edwards, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	long, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	for name, key := range map[string]crypto.Signer{"EdDSA": edwards, "RS256": long} {
		der, err := x509.MarshalPKIXPublicKey(key.Public())
		if err != nil {
			t.Fatal(err)
		}
		p := phone.Passkey()
		p.PublicKey = base64.RawURLEncoding.EncodeToString(der)
		if err := policy.CheckPasskey(p); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		w := phone.Sign(text)
		data, _ := base64.RawURLEncoding.DecodeString(w.AuthenticatorData)
		client, _ := base64.RawURLEncoding.DecodeString(w.ClientDataJSON)
		said := sha256.Sum256(client)
		message, how := append(data, said[:]...), crypto.SignerOpts(crypto.Hash(0))
		if name == "RS256" {
			sum := sha256.Sum256(message)
			message, how = sum[:], crypto.SHA256
		}
		signature, err := key.Sign(rand.Reader, message, how)
		if err != nil {
			t.Fatal(err)
		}
		if policy.VerifyPasskey(text, *w, p) == nil {
			t.Errorf("%s: a signature with another algorithm is accepted", name)
		}
		w.Signature = base64.RawURLEncoding.EncodeToString(signature)
		if err := policy.VerifyPasskey(text, *w, p); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestCheckPasskey(t *testing.T) {
	for name, wrong := range map[string]func(*events.Passkey){
		"no id":                    func(p *events.Passkey) { p.ID = "" },
		"a padded id":              func(p *events.Passkey) { p.ID = "YQ==" },
		"another host":             func(p *events.Passkey) { p.RPID = "example.org" },
		"no origin":                func(p *events.Passkey) { p.Origin = "ledger.example.org" },
		"a path":                   func(p *events.Passkey) { p.Origin += "/approvals" },
		"no key":                   func(p *events.Passkey) { p.PublicKey = "" },
		"a truncated key":          func(p *events.Passkey) { p.PublicKey = p.PublicKey[:40] },
		"a key with trailing data": func(p *events.Passkey) { p.PublicKey += "AAAA" },
		"an oversized key":         func(p *events.Passkey) { p.PublicKey = strings.Repeat("A", 1<<20) },
		"another protocol":         func(p *events.Passkey) { p.Origin = strings.Replace(p.Origin, "https", "ftp", 1) },
	} {
		p := rehearsal.NewDevice("phone", origin).Passkey()
		if wrong(&p); policy.CheckPasskey(p) == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}
