package projector

import (
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A shortDigest is the beginning of an entry's digest. It tells apart two histories of one ledger,
// but is too short to resist a forgery.
type shortDigest [4]byte

func shorten(d events.Digest) (short shortDigest) {
	// The error can be ignored, because the log reader has verified the digest.
	_, _ = hex.Decode(short[:], []byte(d[:min(len(d), 2*len(short))]))
	return short
}

// forUser makes a digest differ for a later user with the same name, who has another history.
func (d shortDigest) forUser(s *aggregate.State, c aggregate.Caller) shortDigest {
	user, _ := s.User(c.Actor())
	sum := sha256.Sum256([]byte(user.Identity()))
	subtle.XORBytes(d[:], d[:], sum[:len(d)])
	return d
}

// A changeCursor records how far a producer has followed its changes. It refers only to streams, so
// it means the same on every node and after every rebuild.
type changeCursor struct {
	through events.Position // the changes up to this position have been returned
	// seq and digest identify the last entry of the state from which they were returned, and the user.
	seq    uint64
	digest shortDigest
	// denials is zero in a cursor from before log format 9, and is then not encoded.
	denials DenialCursor
}

// changeCursorLabel is part of a cursor's checksum. A new encoding must still accept the cursors
// that producers have stored.
const changeCursorLabel = "effect.changes/1"

const cursorChecksumBytes = 8

// encode returns the cursor as text. Its checksum binds it to a ledger and a producer, to detect
// mistakes. The checksum has no key, because a cursor grants no access.
func (c changeCursor) encode(ledger events.LedgerID, producer aggregate.Caller) string {
	b := binary.AppendUvarint(bytes.Clone(c.digest[:]), c.seq)
	b = binary.AppendUvarint(binary.AppendUvarint(b, c.through.Seq), uint64(c.through.Index))
	if d := c.denials; d != (DenialCursor{}) {
		b = binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(b, d.Seq), uint64(d.Stream)), uint64(d.Sum))
	}
	sum := sha256.Sum256(append(makeKey(0, changeCursorLabel, string(ledger), string(producer.Actor())), b...))
	// The letter keeps a command line from reading the cursor as a flag.
	return "c" + base64.RawURLEncoding.EncodeToString(append(b, sum[:cursorChecksumBytes]...))
}

// parseChangeCursor returns the zero cursor for an empty text. It refuses a malformed cursor and a
// foreign one with the same error.
func parseChangeCursor(text string, ledger events.LedgerID, producer aggregate.Caller) (c changeCursor, _ *wire.Error) {
	if text == "" {
		return c, nil
	}
	b, _ := base64.RawURLEncoding.DecodeString(text[1:]) // the comparison below detects every error
	b = b[copy(c.digest[:], b):]
	next := func() uint64 {
		n, size := binary.Uvarint(b)
		b = b[max(size, 0):]
		return n
	}
	c.seq = next()
	c.through.Seq = next()
	c.through.Index = int(next())
	if len(b) > cursorChecksumBytes {
		c.denials = DenialCursor{Seq: next(), Stream: uint32(next()), Sum: uint32(next())}
	}
	if c.through.Seq > c.seq || c.through.Index < 0 || c.encode(ledger, producer) != text {
		return changeCursor{}, wire.FieldError(wire.InvalidRequest, "after", "is not a cursor that this ledger gave to this user; pass the "+
			"cursor of the previous page unchanged, or omit it to start from the beginning")
	}
	return c, nil
}
