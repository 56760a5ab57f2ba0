package aggregate

import (
	"encoding/binary"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file has the keys of the indexes, each with its decoders. Snapshots store them, so no layout may change.

const (
	instantBytes  = 8
	seqBytes      = 8
	positionBytes = seqBytes + 4
	groupIDBytes  = 16
)

// dueKey sorts by time, and then by ID.
func dueKey(at events.Instant, id events.EffectID) string {
	var b [instantBytes]byte
	binary.BigEndian.PutUint64(b[:], uint64(at))
	return string(b[:]) + string(id)
}

func dueKeyTime(key string) events.Instant {
	return events.Instant(binary.BigEndian.Uint64([]byte(key[:instantBytes])))
}

func dueKeyEffect(key string) events.EffectID { return events.EffectID(key[instantBytes:]) }

// openTaskKey sorts by expiry, and then by the ID of the task's record.
func openTaskKey(expires events.Instant, record string) string { return dueKey(expires, "") + record }

func openTaskKeyRecord(key string) string { return key[instantBytes:] }

// ageIndexKey sorts by state, and then like [dueKey].
func ageIndexKey(s wire.State, at events.Instant, id events.EffectID) string {
	return string(s) + "\x00" + dueKey(at, id)
}

func decodeAgeIndexKey(key string) (wire.State, events.Instant, events.EffectID) {
	state, rest, _ := strings.Cut(key, "\x00")
	return wire.State(state), dueKeyTime(rest), dueKeyEffect(rest)
}

// runMemberKey sorts by run, and then by ID.
func runMemberKey(e *Effect) string {
	return causalKey(e.Tenant, e.Prepared.Context.RunID, "") + string(e.ID)
}

func runMemberKeyEffect(key string) events.EffectID {
	return events.EffectID(key[strings.LastIndexByte(key, 0)+1:])
}

// groupKey returns a key that sorts by group, and then by position.
func groupKey(group string, p events.Position) string {
	b := append(make([]byte, 0, groupIDBytes+positionBytes), group...)
	return string(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, p.Seq), uint32(p.Index)))
}

func groupKeyGroup(key string) string { return key[:groupIDBytes] }

func groupKeyPosition(key string) events.Position {
	b := []byte(key[groupIDBytes:][:positionBytes])
	return events.Position{Seq: binary.BigEndian.Uint64(b), Index: int(binary.BigEndian.Uint32(b[seqBytes:]))}
}

// memberKey sorts by group and admission, and contains a [BacklogItem].
func memberKey(e *Effect) string {
	return groupKey(traitsOf(e).id(), e.Admission.Position) + dueKey(e.CreatedAt, e.ID) + "\x00" + e.Prepared.Binding.Resource
}

func decodeMemberKey(key string) BacklogItem {
	rest := key[groupIDBytes+positionBytes:]
	id, resource, _ := strings.Cut(rest[instantBytes:], "\x00")
	return BacklogItem{EffectID: events.EffectID(id), Resource: resource, CreatedAt: dueKeyTime(rest), Admission: groupKeyPosition(key)}
}
