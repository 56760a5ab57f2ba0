package spool

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strings"

	"github.com/effectd/effectd/events"
)

// A Record is a result that has not been appended to the log yet.
type Record struct {
	V            int             `json:"v"`
	EffectID     events.EffectID `json:"effect_id"`
	IntentSHA256 events.Digest   `json:"intent_sha256"`
	Claim        events.Position `json:"claim"` // log position of the `dispatched` event
	Nonce        string          `json:"nonce"` // the claim's nonce; the log stores only its digest
	Result       events.Raw      `json:"result"`
	// Checksum is the digest of the other fields. Put sets both Checksum and V.
	Checksum events.Digest `json:"checksum,omitzero"`
}

const (
	resultSuffix = ".result"
	tempSuffix   = ".tmp"
)

// encodeRecord sets the version and checksum of a record and encodes it.
func encodeRecord(r Record) (Record, []byte, error) {
	if !isValidID(r.EffectID) {
		return r, nil, errors.New("effect_id: not a valid effect ID")
	}
	result, err := events.Canonicalize(r.Result)
	if err != nil {
		return r, nil, fmt.Errorf("result: %w", err)
	}
	r.V, r.Result, r.Checksum = events.Format, result, ""
	r.Checksum = events.DigestOf(r)
	return r, events.CanonicalOf(r), nil
}

// decodeRecord decodes a record, and rejects any input that is not exactly what encodeRecord would
// produce (invariant S3). Its error messages never include any part of the input.
func decodeRecord(name string, body []byte) (Record, error) {
	var r Record
	if err := checkRecordVersion(body); err != nil {
		return Record{}, err
	}
	if err := json.Unmarshal(body, &r, json.RejectUnknownMembers(true)); err != nil {
		return Record{}, errors.New("not a valid spool record")
	}
	resealed, encoded, err := encodeRecord(r)
	switch {
	case err != nil:
		return Record{}, err
	case r.V != events.Format:
		return Record{}, fmt.Errorf("unknown version %d", r.V)
	case r.Checksum != resealed.Checksum:
		return Record{}, errors.New("the record's checksum does not match its contents")
	case !bytes.Equal(body, encoded):
		return Record{}, errors.New("the record is not in canonical form")
	case name != recordFileName(r.EffectID):
		return Record{}, errors.New("the record belongs to a different effect")
	}
	return resealed, nil
}

// checkRecordVersion returns an error that wraps [events.ErrNewer] if body is an intact record that
// was written by a later version of effectd. It can tell whether such a record is intact because
// all versions compute the checksum in the same way.
func checkRecordVersion(body []byte) error {
	err := events.Newer(body, events.Format)
	if err == nil {
		return nil
	}
	members := map[string]jsontext.Value{}
	_ = json.Unmarshal(body, &members) // an error here makes the checksum comparison below fail
	sum := members["checksum"]
	delete(members, "checksum")
	if string(sum) != `"`+string(events.DigestOf(members))+`"` {
		return nil
	}
	return err
}

func recordFileName(id events.EffectID) string { return string(id) + resultSuffix }

// effectIDFromFileName extracts the effect ID from a record's file name.
func effectIDFromFileName(name string) (events.EffectID, bool) {
	id, ok := strings.CutSuffix(name, resultSuffix)
	return events.EffectID(id), ok && isValidID(events.EffectID(id))
}

// isValidID reports whether id contains only digits and upper-case letters, like a ULID.
func isValidID(id events.EffectID) bool {
	for i := range len(id) {
		if c := id[i]; (c < '0' || c > '9') && (c < 'A' || c > 'Z') {
			return false
		}
	}
	return id != "" && len(id) <= 64
}
