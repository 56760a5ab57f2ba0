package projector

import (
	"encoding/binary"
	"errors"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Table prefixes for rows other than state records.
const (
	tableFormat         byte = 'V'
	tableByCreation     byte = 'C'
	tableState          byte = 'S'
	tableOperation      byte = 'O'
	tableTask           byte = 'T'
	tableContradicted   byte = 'G'
	tableNotDone        byte = 'L'
	tableDropped        byte = '@'
	tableConcern        byte = '!'
	tableDependent      byte = 'M'
	tablePosition       byte = 'P'
	tableTaskEvent      byte = 'J'
	tableChange         byte = 'W'
	tableName           byte = 'N'
	tableNameByEffect   byte = 'B'
	tableIntent         byte = 'I'
	tableIdempotency    byte = 'K'
	tableTrace          byte = 'D'
	tableCharge         byte = 'E'
	tableDailySpending  byte = 'Q'
	tableHourlySpending byte = 'R'
	tableDictionary     byte = 'Z'
	tableUser           byte = 'X' // used only by [Scratch]
)

// listTables contains the table prefixes of the indexes that serve list requests. Each index has
// one row per live effect.
var listTables = [...]byte{tableByCreation, tableState, tableOperation, tableTask}

// makeKey builds a key that consists of the table byte followed by the names, each prefixed with
// its length.
func makeKey(table byte, names ...string) []byte {
	size := 1
	for _, n := range names {
		size += len(n) + 2
	}
	key := append(make([]byte, 0, size+32), table)
	for _, n := range names {
		key = binary.AppendUvarint(key, uint64(len(n)))
		key = append(key, n...)
	}
	return key
}

// withoutTable returns the part of a key that follows its table byte.
func withoutTable(key []byte) []byte { return key[1:] }

const instantBytes = 8

var errMalformedName = errors.New("a stored key or value contains a malformed length-prefixed name")

// cutName decodes the length-prefixed name at the start of b, and returns it along with the
// remaining bytes.
func cutName(b []byte) (string, []byte, error) {
	name, rest, ok := cutBytes(b)
	if !ok {
		return "", nil, errMalformedName
	}
	return string(name), rest, nil
}

// cutBytes is like [cutName], but does not copy the name.
func cutBytes(b []byte) (name, rest []byte, ok bool) {
	n, rest, ok := cutNumber(b)
	if !ok || n > uint64(len(rest)) {
		return nil, nil, false
	}
	return rest[:n], rest[n:], true
}

// parseEffectIDFromKey parses the effect ID from a list index key. `rest` is the part of the key
// that follows the table byte.
func parseEffectIDFromKey(table byte, rest []byte) (events.EffectID, error) {
	names := 2
	if table == tableByCreation {
		names = 1
	}
	var err error
	for range names {
		if _, rest, err = cutName(rest); err != nil {
			return "", err
		}
	}
	return events.EffectID(rest), nil
}

func formatVersionKey() []byte { return []byte{tableFormat} }

func recordKey(k aggregate.Key) []byte {
	return append(append(make([]byte, 0, 1+len(k.ID)), byte(k.Kind)), k.ID...)
}

func creationIndexPrefix(t events.Tenant) []byte { return makeKey(tableByCreation, string(t)) }

func statePrefix(t events.Tenant, s wire.State) []byte {
	return makeKey(tableState, string(t), string(s))
}

func operationPrefix(t events.Tenant, o events.OperationName) []byte {
	return makeKey(tableOperation, string(t), string(o))
}

func taskPrefix(t events.Tenant, id events.TaskID) []byte {
	return makeKey(tableTask, string(t), string(id))
}

func positionPrefix(id events.EffectID) []byte { return makeKey(tablePosition, string(id)) }

func positionKey(id events.EffectID, p events.Position) []byte {
	key := binary.BigEndian.AppendUint64(positionPrefix(id), p.Seq)
	return binary.BigEndian.AppendUint32(key, uint32(p.Index))
}

// parsePositionKey parses the part of a key that follows a [positionPrefix].
func parsePositionKey(rest []byte) (events.Position, error) {
	if len(rest) != 12 {
		return events.Position{}, errMalformedName
	}
	return events.Position{Seq: binary.BigEndian.Uint64(rest), Index: int(binary.BigEndian.Uint32(rest[8:]))}, nil
}

func nameKey(n Name) []byte {
	return makeKey(tableName, string(n.Tenant), string(n.RunID), string(n.CausalID))
}

func nameByEffectKey(id events.EffectID) []byte { return makeKey(tableNameByEffect, string(id)) }

func intentKey(d events.Digest) []byte { return makeKey(tableIntent, string(d)) }

func idempotencyKey(k events.IdempotencyKey) []byte { return makeKey(tableIdempotency, string(k)) }

// idempotencyPrefix returns the row key prefix that matches every idempotency key beginning with
// `head`. This works only because all idempotency keys have the same length.
func idempotencyPrefix(head events.IdempotencyKey) []byte {
	whole := idempotencyKey("ek_" + events.IdempotencyKey(events.ZeroDigest))
	return append(whole[:len(whole)-len("ek_")-len(events.ZeroDigest)], head...)
}

func dictionaryKey(n uint64) []byte { return binary.BigEndian.AppendUint64([]byte{tableDictionary}, n) }

func traceKey(seq uint64) []byte { return binary.BigEndian.AppendUint64([]byte{tableTrace}, seq) }

// prefixEnd returns the smallest key that is greater than all keys with the prefix.
func prefixEnd(prefix []byte) []byte {
	end := append([]byte(nil), prefix...)
	for i := len(end) - 1; i >= 0; i-- {
		end[i]++
		if end[i] != 0 {
			return end[:i+1]
		}
	}
	return nil
}

func decodeSequence(rest []byte) uint64 {
	if len(rest) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(rest)
}

var tableNames = map[byte]string{
	tableFormat: "format", tableByCreation: "effects by creation", tableState: "effects by state", tableOperation: "effects by operation",
	tableTask: "effects by task", tablePosition: "positions of effects", tableName: "effects by run and causal id",
	tableNameByEffect: "names of effects", tableIntent: "effects by intent", tableIdempotency: "effects by idempotency key", tableTrace: "traces",
	tableTaskEvent: "positions of tasks' events",
	tableChange:    "effects by last change", tableContradicted: "contradicted effects", tableCharge: "spending by effect", tableDailySpending: "spending by day", tableHourlySpending: "spending by hour",
	byte(aggregate.KindHead): "head", byte(aggregate.KindRules): "law", byte(aggregate.KindTask): "task", byte(aggregate.KindRun): "run",
	byte(aggregate.KindCausal): "collected effect", byte(aggregate.KindEffect): "effect", byte(aggregate.KindTotal): "sums by operation",
	byte(aggregate.KindTally): "sums by run", byte(aggregate.KindOpen): "open effects", byte(aggregate.KindHorizon): "effects by horizon",
	byte(aggregate.KindOpenTask): "open tasks", byte(aggregate.KindSealed): "protected payloads",
	byte(aggregate.KindReference):   "effects by provider reference",
	byte(aggregate.KindBusinessKey): "business key", byte(aggregate.KindCounter): "limit counter",
	byte(aggregate.KindUnapplied): "unapplied evidence",
	byte(aggregate.KindWaiting):   "waiting effects",
	byte(aggregate.KindNotDone):   "collected step that is not done",
	tableConcern:                  "ended effects that need attention",
	tableNotDone:                  "steps that are not done", tableDropped: "dropped steps", tableDependent: "records of steps that are not done",
}

// newRowDifference returns a [RowDifference] that describes the given key in human-readable form.
func newRowDifference(key []byte, how string) RowDifference {
	d := RowDifference{Table: tableNames[key[0]], How: how}
	rest := withoutTable(key)
	switch key[0] {
	case tableTrace:
		d.ID = strconv.FormatUint(decodeSequence(rest), 10)
	case tableCharge, tableDailySpending, tableHourlySpending:
		if tenant, at, rest, err := cutTimeKey(rest); err == nil {
			id := string(rest)
			if g, _, err := cutGroup(rest); key[0] != tableCharge && err == nil {
				id = string(g.operation) + " " + string(g.task) + " " + string(g.principal)
			}
			d.ID = string(tenant) + " " + at.String() + " " + id
		}
	case tableChange, tableTaskEvent:
		tenant, rest, _ := cutName(rest)
		name, rest, _ := cutName(rest)
		if at, err := parsePositionKey(rest); err == nil {
			d.ID = tenant + " " + name + " " + at.String()
		}
	case byte(aggregate.KindWaiting):
		d.ID = strconv.QuoteToASCII(string(rest))
	case tableDropped:
		d.ID = string(droppedKeyEffect(key))
	case tableDependent:
		id, _ := dependentKeyEffect(key)
		d.ID = string(id)
	case tablePosition:
		id, at, err := cutName(rest)
		if p, bad := parsePositionKey(at); err == nil && bad == nil {
			d.ID = id + " " + p.String()
		}
	case tableByCreation, tableState, tableOperation, tableTask, tableContradicted, tableNotDone, tableConcern, tableName, tableNameByEffect, tableIntent, tableIdempotency:
		var names []string
		for len(rest) > 0 {
			name, behind, err := cutName(rest)
			if err != nil { // the last name has no length prefix
				name, behind = string(rest), nil
			}
			names, rest = append(names, name), behind
		}
		d.ID = strings.Join(names, " ")
	default:
		d.ID = strings.ReplaceAll(string(rest), "\x00", "/")
	}
	return d
}
