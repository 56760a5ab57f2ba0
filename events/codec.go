package events

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"math"
	"strconv"
)

// ErrCorrupt indicates that the bytes being decoded are not a valid entry in this version of
// effectd or any earlier one. Decoding errors wrap it. Callers must never skip a corrupt entry.
var ErrCorrupt = errors.New("corrupt entry")

// ErrNewer indicates that an entry uses a log format, event type or event version that only a newer
// version of effectd can read. Decoding errors wrap it. The entry is not damaged, but this version
// must neither skip it nor append anything after it.
var ErrNewer = errors.New("written by a newer version of effectd")

// ErrUnknownVersion indicates a version number that no release of effectd can write. An error that
// wraps it also wraps [ErrCorrupt].
var ErrUnknownVersion = errors.New("unknown version")

// Stored is an entry together with its encoding.
type Stored struct {
	Entry
	Body   []byte // canonical JSON, as stored
	SHA256 Digest // digest of Body; the next entry stores it in its Prev field
	Sizes  []int  // encoded size of each event
}

// Encoded returns the stored bytes of event i, as a subslice of Body.
func (s *Stored) Encoded(i int) []byte {
	at := len(`{"events":[`)
	for _, size := range s.Sizes[:i] {
		at += size + 1
	}
	return s.Body[at : at+s.Sizes[i] : at+s.Sizes[i]]
}

// Seal encodes an entry as canonical JSON and computes its digest.
func Seal(e Entry) Stored {
	encoded := make([][]byte, len(e.Events))
	for i := range e.Events {
		encoded[i] = CanonicalOf(&e.Events[i])
	}
	return SealEncoded(e, encoded)
}

// SealEncoded is like [Seal], but uses events that the caller has already encoded. They must be in
// the same order as e.Events.
func SealEncoded(e Entry, encoded [][]byte) Stored {
	size := 256
	for _, b := range encoded {
		size += len(b) + 1
	}
	// Write the members in canonical order: `events`, `ledger_id`, `prev`, `seq`, `time`, `v`,
	// `writer`.
	body := append(make([]byte, 0, size), `{"events":[`...)
	sizes := make([]int, len(encoded))
	for i, b := range encoded {
		if i > 0 {
			body = append(body, ',')
		}
		body = append(body, b...)
		sizes[i] = len(b)
	}
	body = appendJSONString(append(body, `],"ledger_id":`...), string(e.LedgerID))
	body = appendJSONString(append(body, `,"prev":`...), string(e.Prev))
	body = strconv.AppendUint(append(body, `,"seq":`...), e.Seq, 10)
	body = appendJSONString(append(body, `,"time":`...), e.Time.String())
	body = strconv.AppendInt(append(body, `,"v":`...), int64(e.V), 10)
	body = appendJSONString(append(body, `,"writer":`...), string(e.Writer))
	body = append(body, '}')
	return Stored{Entry: e, Body: body, SHA256: DigestBytes(body), Sizes: sizes}
}

// storedEvent is a partially decoded event. Its data is kept as raw JSON until the event's type is
// known.
type storedEvent struct {
	Event
	Data jsontext.Value `json:"data"`
}

// strictOptions makes the JSON decoder reject unknown members. It does not check for duplicate
// members, because those are detected later, when the re-encoded entry fails to match the input.
var strictOptions = json.JoinOptions(json.RejectUnknownMembers(true), jsontext.AllowDuplicateNames(true))

// Open decodes a stored entry. The result retains body, so the caller must not modify the slice.
//
// Open accepts only bytes that are exactly what [Seal] would produce. If the entry has an unknown
// version or event type, the error wraps [ErrNewer]. For any other problem, such as an unknown
// member or a non-canonical encoding, it wraps [ErrCorrupt]. Errors never include payload values.
func Open(body []byte) (Stored, error) { return OpenHashed(body, DigestBytes(body)) }

// OpenHashed is like [Open], but takes the precomputed digest of body.
func OpenHashed(body []byte, sum Digest) (Stored, error) {
	if s, ok := openFastPath(body, sum); ok {
		return s, nil
	}
	s, err := openWithJSONLibrary(body)
	if err != nil {
		if newer := checkForNewerFormat(body); newer != nil {
			return s, newer
		}
	}
	return s, err
}

// checkForNewerFormat returns an error wrapping [ErrNewer] if the entry uses a log format or
// contains an event that was introduced by a newer version of effectd.
func checkForNewerFormat(body []byte) error {
	var e struct {
		Events []struct {
			Type Type `json:"type"`
			V    int  `json:"v"`
		} `json:"events"`
		V int `json:"v"`
	}
	if !jsontext.Value(body).IsValid() {
		return nil
	}
	_ = json.Unmarshal(body, &e) // best effort; these members exist in every log format
	if e.V > NewestLogFormat {
		return fmt.Errorf("%w: the entry uses log format %d", ErrNewer, e.V)
	}
	for i, ev := range e.Events {
		if _, known := dataDecoders[ev.Type]; ev.V > Format || !known && ev.V == Format && ValidToken(string(ev.Type)) {
			return fmt.Errorf("%w: event %d has an unknown type or version", ErrNewer, i)
		}
	}
	return nil
}

// openWithJSONLibrary decodes an entry using the general-purpose JSON library instead of the fast
// path.
func openWithJSONLibrary(body []byte) (Stored, error) {
	var raw struct {
		Events   []storedEvent `json:"events"`
		LedgerID LedgerID      `json:"ledger_id"`
		Prev     Digest        `json:"prev"`
		Seq      uint64        `json:"seq"`
		Time     Instant       `json:"time"`
		V        int           `json:"v"`
		Writer   Incarnation   `json:"writer"`
	}
	if err := json.Unmarshal(body, &raw, strictOptions); err != nil {
		return Stored{}, newCorruptEntryError(err)
	}
	if raw.V < 1 || raw.V > NewestLogFormat {
		return Stored{}, fmt.Errorf("%w: %w %d in the entry", ErrCorrupt, ErrUnknownVersion, raw.V)
	}
	if len(raw.Events) == 0 {
		return Stored{}, fmt.Errorf("%w: no events", ErrCorrupt)
	}
	e := Entry{V: raw.V, LedgerID: raw.LedgerID, Seq: raw.Seq, Prev: raw.Prev, Time: raw.Time, Writer: raw.Writer,
		Events: make([]Event, len(raw.Events))}
	encoded := make([][]byte, len(raw.Events))
	for i := range raw.Events {
		var err error
		if e.Events[i], err = raw.Events[i].decode(); err == nil {
			encoded[i], err = appendCanonical(nil, &e.Events[i])
		}
		if err != nil {
			return Stored{}, fmt.Errorf("event %d: %w", i, newCorruptEntryError(err))
		}
	}
	s := SealEncoded(e, encoded)
	if problem, _ := findBoundsViolation(body, math.MaxInt); problem != "" || !bytes.Equal(s.Body, body) {
		return Stored{}, fmt.Errorf("%w: not in canonical form", ErrCorrupt)
	}
	s.Body = body
	return s, nil
}

func (s *storedEvent) decode() (Event, error) {
	if s.V != Format {
		return Event{}, fmt.Errorf("%w: %w %d in an event", ErrCorrupt, ErrUnknownVersion, s.V)
	}
	form, known := dataDecoders[s.Type]
	if !known {
		return Event{}, fmt.Errorf("%w: unknown event type", ErrCorrupt)
	}
	e := s.Event
	var err error
	e.Data, err = form.generic(s.Data)
	return e, err
}

// newCorruptEntryError converts a decoding error into an [ErrCorrupt] that omits the offending
// value.
func newCorruptEntryError(err error) error {
	var semantic *json.SemanticError
	switch {
	case errors.Is(err, ErrCorrupt):
		return err
	case errors.Is(err, json.ErrUnknownName):
		return fmt.Errorf("%w: unknown member", ErrCorrupt)
	case errors.As(err, &semantic):
		return fmt.Errorf("%w: invalid value at %s", ErrCorrupt, semantic.JSONPointer)
	}
	return fmt.Errorf("%w: malformed JSON", ErrCorrupt)
}

// Types returns one zero [Data] value for each event type.
func Types() []Data {
	return []Data{
		LedgerOpened{}, LedgerRecovered{}, OperationRegistered{}, OperationRetired{}, PolicyChanged{}, AccessChanged{},
		TaskOpened{}, TaskClosed{}, Prepared{}, Permitted{}, Refused{}, Admitted{}, Dispatched{}, Settled{}, Unknown{},
		ReconcileStarted{}, ReconcileEnded{}, Acknowledged{}, Contradicted{}, RunCancelled{}, RunFinished{}, Collected{},
		AdmissionRefused{}, Completed{}, LimitsChanged{}, Spooled{}, KeyChanged{}, PasskeysChanged{},
		TokenAdded{}, TokenRemoved{},
		Archived{},
		Paused{}, Resumed{}, Approved{},
		TaskAmended{},
		Corrected{}, Corroborated{}, EvidenceUnapplied{}, Retained{}, StepEnded{}, MarkForgotten{}, ConfigApplied{}, AccountPinned{},
		AlreadySent{}, ClockConfirmed{},
		Dismissed{}, DenialsDismissed{},
		StepReopened{}, CallEnded{}, NodeStopped{}, PayloadShredded{},
		KeyReserved{}, KeyReleased{}, Returned{}, EvidenceDeferred{}, KeyReported{}, KeysDismissed{},
	}
}

// A dataDecoder decodes the data of one event type. It has a fast path, and a fallback that uses
// the JSON library.
type dataDecoder struct {
	fast    func(*reader) (Data, bool)
	generic func(jsontext.Value) (Data, error)
}

func newDataDecoder[T Data]() dataDecoder { return dataDecoder{newFastDataDecoder[T](), decodeAs[T]} }

var dataDecoders = map[Type]dataDecoder{
	TypeLedgerOpened:        newDataDecoder[LedgerOpened](),
	TypeLedgerRecovered:     newDataDecoder[LedgerRecovered](),
	TypeOperationRegistered: newDataDecoder[OperationRegistered](),
	TypeOperationRetired:    newDataDecoder[OperationRetired](),
	TypePolicyChanged:       newDataDecoder[PolicyChanged](),
	TypeAccessChanged:       newDataDecoder[AccessChanged](),
	TypeTaskOpened:          newDataDecoder[TaskOpened](),
	TypeTaskAmended:         newDataDecoder[TaskAmended](),
	TypeTaskClosed:          newDataDecoder[TaskClosed](),
	TypePrepared:            newDataDecoder[Prepared](),
	TypePermitted:           newDataDecoder[Permitted](),
	TypeRefused:             newDataDecoder[Refused](),
	TypeAdmitted:            newDataDecoder[Admitted](),
	TypeDispatched:          newDataDecoder[Dispatched](),
	TypeSettled:             newDataDecoder[Settled](),
	TypeUnknown:             newDataDecoder[Unknown](),
	TypeReconcileStarted:    newDataDecoder[ReconcileStarted](),
	TypeReconcileEnded:      newDataDecoder[ReconcileEnded](),
	TypeAcknowledged:        newDataDecoder[Acknowledged](),
	TypeContradicted:        newDataDecoder[Contradicted](),
	TypeRunCancelled:        newDataDecoder[RunCancelled](),
	TypeRunFinished:         newDataDecoder[RunFinished](),
	TypePaused:              newDataDecoder[Paused](),
	TypeResumed:             newDataDecoder[Resumed](),
	TypeApproved:            newDataDecoder[Approved](),
	TypeCollected:           newDataDecoder[Collected](),
	TypeAdmissionRefused:    newDataDecoder[AdmissionRefused](),
	TypeCompleted:           newDataDecoder[Completed](),
	TypeLimitsChanged:       newDataDecoder[LimitsChanged](),
	TypeKeyChanged:          newDataDecoder[KeyChanged](),
	TypeSpooled:             newDataDecoder[Spooled](),
	TypePasskeysChanged:     newDataDecoder[PasskeysChanged](),
	TypeTokenAdded:          newDataDecoder[TokenAdded](),
	TypeTokenRemoved:        newDataDecoder[TokenRemoved](),
	TypeArchived:            newDataDecoder[Archived](),
	TypeCorrected:           newDataDecoder[Corrected](),
	TypeCorroborated:        newDataDecoder[Corroborated](),
	TypeEvidenceUnapplied:   newDataDecoder[EvidenceUnapplied](),
	TypeRetained:            newDataDecoder[Retained](),
	TypeAccountPinned:       newDataDecoder[AccountPinned](),
	TypeConfigApplied:       newDataDecoder[ConfigApplied](),
	TypeMarkForgotten:       newDataDecoder[MarkForgotten](),
	TypeDismissed:           newDataDecoder[Dismissed](),
	TypeDenialsDismissed:    newDataDecoder[DenialsDismissed](),
	TypeCallEnded:           newDataDecoder[CallEnded](),
	TypeStepReopened:        newDataDecoder[StepReopened](),
	TypeKeyReserved:         newDataDecoder[KeyReserved](),
	TypeKeyReleased:         newDataDecoder[KeyReleased](),
	TypeReturned:            newDataDecoder[Returned](),
	TypeEvidenceDeferred:    newDataDecoder[EvidenceDeferred](),
	TypeKeyReported:         newDataDecoder[KeyReported](),
	TypeKeysDismissed:       newDataDecoder[KeysDismissed](),
	TypeNodeStopped:         newDataDecoder[NodeStopped](),
	TypePayloadShredded:     newDataDecoder[PayloadShredded](),
	TypeStepEnded:           newDataDecoder[StepEnded](),
	TypeAlreadySent:         newDataDecoder[AlreadySent](),
	TypeClockConfirmed:      newDataDecoder[ClockConfirmed](),
}

func decodeAs[T Data](b jsontext.Value) (Data, error) {
	var d T
	if len(b) == 0 {
		return d, fmt.Errorf("%w: no data", ErrCorrupt)
	}
	err := json.Unmarshal(b, &d, strictOptions)
	return d, err
}
