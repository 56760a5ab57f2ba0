package verify

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/anchor"
	"github.com/effectd/effectd/projector/heads"
)

const adviceForKey = "get the key by running this command on the ledger's machine: effectd keys --ledger"

// AdviceAfterRestore explains a head that another key has signed. Only the owner can vouch for that key,
// because a forged ledger would present one too.
const AdviceAfterRestore = "one possible cause is a restore, after which heads are signed with a new key; ask the ledger's owner whether " +
	"there was one, and take the new key only from the owner"

// ParseKey parses the value of --key.
func ParseKey(key string) (checkpoint.Verifier, error) {
	parsed, err := checkpoint.ParseVerifier(key)
	if err == nil {
		return parsed, nil
	}
	if _, statErr := os.Stat(key); statErr == nil || strings.HasSuffix(key, ".pub") {
		return parsed, clierr.Usage("--key takes the key itself, not the name of a file", `pass the file's contents: --key "$(cat `+hint.Quote(key)+`)"`)
	}
	return parsed, clierr.Usage("--key: "+err.Error(), adviceForKey)
}

// Keys parses the given public key. If key is empty, Keys returns the ledger's public keys from the
// target's data directory, oldest first.
func Keys(key string, t connect.Target) ([]checkpoint.Verifier, error) {
	if key != "" {
		parsed, err := ParseKey(key)
		if err != nil {
			return nil, err
		}
		return []checkpoint.Verifier{parsed}, nil
	}
	if h, err := home.Open(t.Data, ""); err == nil && !t.IsRemote() {
		if keys, err := h.HeadKeys(); err == nil {
			return keys, nil
		}
	}
	return nil, clierr.Usage("the ledger's public key is required; pass it with --key KEY", adviceForKey)
}

// IsPassport reports whether a file starts with the prefix of a passport or receipt. It returns
// false if the file cannot be read.
func IsPassport(file string) bool {
	f, err := os.Open(file)
	if err != nil {
		return false
	}
	defer f.Close()
	begin := make([]byte, 512)
	n, _ := io.ReadFull(f, begin)
	return strings.HasPrefix(strings.Join(strings.Fields(string(events.WithoutMark(begin[:n]))), ""), passportPrefix)
}

// Passport verifies a passport or receipt. It uses whichever of the given keys the file identifies,
// and falls back to the newest key if none matches. Violations are listed in the report. An error
// means that the file could not be read or parsed.
func Passport(file string, keys []checkpoint.Verifier) (*wire.Passport, audit.Report, error) {
	text, err := readFileWithLimit(file, maxPassportBytes)
	if err != nil {
		return nil, audit.Report{}, err
	}
	passport, err := audit.ReadPassport(text)
	if err != nil {
		return nil, audit.Report{}, fmt.Errorf("%s: %w", file, err)
	}
	key := keys[len(keys)-1]
	for _, former := range keys {
		if former.Name() == passport.Proof.Key {
			key = former
		}
	}
	return passport, audit.Passport(passport, key), nil
}

const maxPassportBytes = 64 << 20

// OpenHead verifies that a head was signed by one of the given keys, or by a successor of the
// newest key.
func OpenHead(signed wire.Consistency, keys []checkpoint.Verifier) (checkpoint.Head, error) {
	return checkpoint.OpenAny(slices.Concat(keys, keys[len(keys)-1].Follow(signed.Successors)), signed.Head)
}

// SaveHead writes a signed head to a file that [ReadHead] can read. It writes the chain of
// successor keys before the head, so that the previously saved head can still be verified if the
// process crashes between the two writes.
func SaveHead(file string, signed wire.Consistency) error {
	if len(signed.Successors) > 0 {
		if err := atomicfile.Write(successorsFile(file), events.CanonicalOf(signed.Successors), 0o600); err != nil {
			return err
		}
	}
	return atomicfile.Write(file, []byte(signed.Head), 0o600)
}

// requestHead requests the latest signed head from the node. If that head is not available,
// requestHead falls back to the most recently published head.
func requestHead(ctx context.Context, t connect.Target) (signed wire.Consistency, err error) {
	who, err := t.Identity(events.RoleAuditor)
	if err != nil {
		return signed, err
	}
	l, err := who.Dial()
	if err != nil {
		return signed, err
	}
	defer l.Close()
	if signed, err = l.Consistency(ctx, wire.ConsistencyRequest{}); err == nil || l.Conn() == nil {
		return signed, t.ExplainDenial(events.RoleAuditor, err)
	}
	js, err := natsconn.JetStream(l.Conn(), who.Settings.Domain)
	if err == nil {
		signed.Head, err = heads.Newest(ctx, js)
	}
	return signed, t.ExplainDenial(events.RoleAuditor, err)
}

// passportPrefix is the prefix of every passport, ignoring whitespace. No log entry has this
// prefix.
const passportPrefix = `{"events":[{"event":`

// maxHeadBytes is an upper bound on the size of a signed head.
const maxHeadBytes = 64 << 10

// readFileWithLimit reads an untrusted text file, and fails if it has more than limit bytes.
func readFileWithLimit(file string, limit int64) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err == nil && int64(len(text)) > limit {
		err = fmt.Errorf("%s is larger than %d bytes", file, limit)
	}
	if err == nil {
		if text, err = events.PlainText(text); err != nil {
			err = fmt.Errorf("%s: %w", file, err)
		}
	}
	return text, err
}

// LatestHead returns the last head that the ledger signed. If no node is running, the head is read
// from the anchor directory.
func LatestHead(ctx context.Context, t connect.Target, anchorDir string) (signed wire.Consistency, err error) {
	signed, err = requestHead(ctx, t)
	if !errors.Is(err, connect.ErrNotRunning) {
		return signed, err
	}
	h, err := home.Open(t.Data, "")
	if err == nil {
		signed.Head, err = anchor.LoadHead(vfs.Default, cmp.Or(anchorDir, h.AnchorDir()))
	}
	if err == nil && signed.Head == "" {
		err = errors.New("this directory does not contain a signed head")
	}
	return signed, err
}

// successorsFile returns the path of the file that stores the key rotation statements for a saved
// head.
func successorsFile(file string) string { return file + ".keys" }

// ReadHead reads a signed head and any key rotation statements that lead to its signing key. It
// does not check signatures.
func ReadHead(file string) (signed wire.Consistency, err error) {
	text, err := readFileWithLimit(file, maxHeadBytes)
	if err != nil {
		return signed, err
	}
	// The file may have been saved by a text editor, so undo any formatting changes that the editor
	// made.
	signed.Head = string(events.SavedAnew(text))
	text, err = readFileWithLimit(successorsFile(file), maxHeadBytes)
	if errors.Is(err, os.ErrNotExist) {
		return signed, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &signed.Successors)
	}
	return signed, err
}
