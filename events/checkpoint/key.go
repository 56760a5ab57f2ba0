package checkpoint

import (
	"crypto/ed25519"
	"encoding/base64"
	"fmt"
	"io"
	"strings"

	"golang.org/x/mod/sumdb/note"

	"github.com/effectd/effectd/events"
)

// A Key signs one ledger's heads and documents.
type Key struct {
	signer   note.Signer
	Verifier Verifier
}

// A Verifier is the public half of a [Key], and verifies that key's signatures. Auditors need only
// its string form in order to check them.
type Verifier struct {
	text   string
	known  note.Verifier
	Ledger events.LedgerID
}

// String returns the public key as "name+hash+key".
func (v Verifier) String() string { return v.text }

// Name returns the public key's name and hash, which distinguish it from the ledger's other keys.
func (v Verifier) Name() string { return fmt.Sprintf("%s+%08x", v.known.Name(), v.known.KeyHash()) }

// NewKey generates a key for a ledger and returns the private key in the form that [ParseKey]
// reads.
func NewKey(entropy io.Reader, id events.LedgerID) (string, error) {
	secret, _, err := note.GenerateKey(entropy, Origin(id))
	if err != nil {
		return "", fmt.Errorf("ledger key: %w", err)
	}
	return secret, nil
}

// ParseKey parses a private key. Its errors never include the key.
func ParseKey(text string) (*Key, error) {
	text = strings.TrimSpace(text)
	bad := fmt.Errorf("not a valid ledger private key")
	signer, err := note.NewSigner(text)
	if err != nil {
		return nil, bad
	}
	// The format is "PRIVATE+KEY+name+hash+data", where data encodes the algorithm and the seed.
	data, err := base64.StdEncoding.DecodeString(text[strings.LastIndex(text, "+"+fmt.Sprintf("%08x", signer.KeyHash())+"+")+10:])
	if err != nil || len(data) != 1+ed25519.SeedSize {
		return nil, bad
	}
	defer clear(data)
	public, err := note.NewEd25519VerifierKey(signer.Name(), ed25519.NewKeyFromSeed(data[1:]).Public().(ed25519.PublicKey))
	if err != nil {
		return nil, bad
	}
	v, err := ParseVerifier(public)
	if err != nil {
		return nil, err
	}
	return &Key{signer, v}, nil
}

// ParseVerifier parses a public key in the format that `effectd keys` prints.
func ParseVerifier(text string) (Verifier, error) {
	text = strings.TrimSpace(text)
	known, err := note.NewVerifier(text)
	if err != nil {
		return Verifier{}, fmt.Errorf("not a valid ledger public key; use the key printed by \"effectd keys\"")
	}
	id, ours := strings.CutPrefix(known.Name(), originPrefix)
	if !ours || id == "" {
		return Verifier{}, fmt.Errorf("the public key does not belong to an effectd ledger")
	}
	return Verifier{text, known, events.LedgerID(id)}, nil
}

// Sign signs a head, which must belong to the key's ledger.
func (k *Key) Sign(h Head) (string, error) {
	if h.LedgerID != k.Verifier.Ledger {
		return "", fmt.Errorf("sign head: the key belongs to another ledger")
	}
	return k.sign(h.Text())
}

func (k *Key) sign(text string) (string, error) {
	signed, err := note.Sign(&note.Note{Text: text}, k.signer)
	if err != nil {
		return "", fmt.Errorf("sign: %w", err)
	}
	return string(signed), nil
}

// Open verifies and parses a signed head. It fails unless v signed the head and the head belongs to
// v's ledger.
func (v Verifier) Open(signed string) (Head, error) {
	text, err := v.open(signed)
	if err != nil {
		return Head{}, err
	}
	h, err := ParseText(text)
	if err == nil && h.LedgerID != v.Ledger {
		err = fmt.Errorf("%w: the head and the key belong to different ledgers", ErrInvalid)
	}
	return h, err
}

func (v Verifier) open(signed string) (string, error) {
	n, err := note.Open([]byte(signed), note.VerifierList(v.known))
	if err == nil {
		// Reject non-canonical base64, which would give one signature two encodings.
		_, err = base64.StdEncoding.Strict().DecodeString(n.Sigs[0].Base64)
	}
	if err != nil {
		return "", fmt.Errorf("%w: not signed by the key %s", ErrInvalid, v.Name())
	}
	return n.Text, nil
}

// formatDocumentStatement returns the text to sign for a document. The text can never be mistaken
// for a head (invariant T2), because its first line is not a ledger origin and its second line, the
// digest, is not a valid tree size.
func formatDocumentStatement(id events.LedgerID, what string, digest events.Digest) string {
	return Origin(id) + " " + what + "\n" + string(digest) + "\n"
}

// SignDocument signs the digest of a document of the given kind.
func (k *Key) SignDocument(what string, digest events.Digest) (string, error) {
	return k.sign(formatDocumentStatement(k.Verifier.Ledger, what, digest))
}

// CheckDocument verifies a signature created by [Key.SignDocument].
func (v Verifier) CheckDocument(signed, what string, digest events.Digest) error {
	text, err := v.open(signed)
	if err == nil && text != formatDocumentStatement(v.Ledger, what, digest) {
		err = fmt.Errorf("%w: the signature is for another document", ErrInvalid)
	}
	return err
}

// formatSuccessorStatement returns the statement that a key signs to designate `next` as its
// successor. The statement contains a public key where a document would have a digest, so it cannot
// be mistaken for a document or a head (invariant T2).
func formatSuccessorStatement(next Verifier) string {
	return Origin(next.Ledger) + " successor\n" + next.String() + "\n"
}

// Succeed signs a statement that the given key replaces k, so that anyone who trusts k can trust
// the new key.
func (k *Key) Succeed(next Verifier) (string, error) {
	if next.Ledger != k.Verifier.Ledger {
		return "", fmt.Errorf("sign the successor key: the new key belongs to another ledger")
	}
	return k.sign(formatSuccessorStatement(next))
}

// Successor verifies a statement from [Key.Succeed] and returns the key that it specifies.
func (v Verifier) Successor(statement string) (Verifier, error) {
	text, err := v.open(statement)
	if err != nil {
		return Verifier{}, err
	}
	_, key, _ := strings.Cut(text, "\n")
	next, err := ParseVerifier(key)
	if err != nil || formatSuccessorStatement(next) != text || next.Ledger != v.Ledger {
		return Verifier{}, fmt.Errorf("%w: the statement does not name a valid successor key for this ledger", ErrInvalid)
	}
	return next, nil
}

// Follow follows a chain of key rotations, starting at v. It returns v followed by each successor
// key for which there is a validly signed statement, oldest first.
func (v Verifier) Follow(statements []string) []Verifier {
	keys := []Verifier{v}
	for _, s := range statements {
		if next, err := keys[len(keys)-1].Successor(s); err == nil {
			keys = append(keys, next)
		}
	}
	return keys
}

// OpenAny is like [Verifier.Open], but accepts a head signed by any of keys.
func OpenAny(keys []Verifier, signed string) (h Head, err error) {
	err = fmt.Errorf("%w: no public key is available to verify the signature", ErrInvalid)
	for _, v := range keys {
		if h, err = v.Open(signed); err == nil {
			break
		}
	}
	return h, err
}
