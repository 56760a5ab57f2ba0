package eventlog

import (
	"errors"
	"fmt"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

var (
	// ErrConflict is returned when a different entry is known to be stored at the sequence number.
	// The caller should catch up with the log and re-evaluate the command.
	ErrConflict = errors.New("another entry already exists at this sequence number")
	// ErrFull is returned when the log or its disk is full. The entry was not stored.
	ErrFull = errors.New("log is full")
	// ErrUnavailable is returned when an append is known to have failed without storing the entry,
	// or when a read receives no reply. The caller should retry with backoff.
	ErrUnavailable = errors.New("log is unavailable")
	// ErrTooLarge is returned, together with [ErrUnavailable], when the entry exceeds the server's
	// maximum payload. The entry was not stored.
	ErrTooLarge = errors.New("the entry exceeds the NATS server's max_payload")
	// ErrAppendUnknown is returned when the outcome of this append, or of an earlier one, could not
	// be determined, so the entry may or may not have been stored. The caller must append the same
	// entry again, or read the log, until the outcome is known. The error does not match any of the
	// other sentinel errors.
	ErrAppendUnknown = errors.New("the outcome of the append is unknown")
	// ErrUntrusted is the sentinel that every [Distrust] error matches with [errors.Is].
	ErrUntrusted = errors.New("log is not trustworthy")
	// ErrExists is returned by Create if the stream already exists.
	ErrExists = errors.New("stream exists")
	// ErrClosed is returned when the log's connection is permanently closed.
	ErrClosed = errors.New("log is closed")
)

// A Distrust is an error that reports that the log cannot be trusted as a basis for decisions.
// Reason describes the problem. Seq is the sequence number of the affected entry, or 0 if the
// problem is not specific to one entry. Callers must stop when they get this error, and must never
// skip the entry.
type Distrust struct {
	Reason string
	Seq    uint64
	// Newer is set if the log is not damaged, but was written by a newer version of effectd. The
	// error then also matches [events.ErrNewer].
	Newer bool
}

func (d *Distrust) Error() string {
	if d.Newer && d.Seq == 0 {
		return d.Reason
	}
	if d.Newer {
		return fmt.Sprintf("entry %d: %s", d.Seq, d.Reason)
	}
	if d.Seq == 0 {
		return fmt.Sprintf("%s: %s", ErrUntrusted, d.Reason)
	}
	return fmt.Sprintf("%s: entry %d: %s", ErrUntrusted, d.Seq, d.Reason)
}

// Is reports whether target is [ErrUntrusted]. If d.Newer is set, it also matches
// [events.ErrNewer].
func (d *Distrust) Is(target error) bool {
	return target == ErrUntrusted || d.Newer && target == events.ErrNewer
}

// Unread returns a [Distrust] error for an entry that could not be decoded.
func Unread(seq uint64, err error) *Distrust {
	return &Distrust{Reason: err.Error(), Seq: seq, Newer: errors.Is(err, events.ErrNewer)}
}

// Refusal returns the error to send to clients while the log cannot be trusted for the given
// reason. If the log was written by a newer version of effectd, the error reports the ledger as
// unavailable rather than untrusted.
func Refusal(reason string) *wire.Error {
	if SaysNewer(reason) {
		return &wire.Error{Code: wire.LedgerUnavailable, Message: reason, DueTo: wire.CauseNewer}
	}
	return wire.NewError(wire.LedgerUntrusted, reason)
}

// UnavailableRefusal returns the error to send to clients when err has kept the log from being read.
func UnavailableRefusal(err error) *wire.Error {
	refusal := wire.NewError(wire.LedgerUnavailable, err.Error())
	switch {
	case errors.Is(err, ErrArchive):
		refusal.DueTo = wire.CauseArchive
	case errors.Is(err, events.ErrNewer):
		refusal.DueTo = wire.CauseNewer
	}
	return refusal
}

// SaysNewer reports whether an error message came from an error that wrapped [events.ErrNewer]. It is
// for a reason that is passed only as text.
func SaysNewer(reason string) bool { return strings.Contains(reason, events.ErrNewer.Error()) }

func distrustf(seq uint64, format string, args ...any) *Distrust {
	return &Distrust{Reason: fmt.Sprintf(format, args...), Seq: seq}
}
