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

// Format versions of the key space and row encoding. A store with a different version is rebuilt.
const (
	format        = "8"
	scratchFormat = "6" // for a [Scratch] store, which contains only records and their indexes
)

// Table prefixes for rows other than state records.
const (
	tableFormat       byte = 'V'
	tableCreated      byte = 'C'
	tableState        byte = 'S'
	tableOperation    byte = 'O'
	tableTask         byte = 'T'
	tableContradicted byte = 'G'
	tablePosition     byte = 'P'
	tableName         byte = 'N'
	tableNamed        byte = 'B'
	tableIntent       byte = 'I'
	tableIdempotency  byte = 'K'
	tableTrace        byte = 'D'
	tableCharge       byte = 'E'
	tableDaily        byte = 'Q'
	tableHourly       byte = 'R'
	tableDictionary   byte = 'Z'
	tableUser         byte = 'X' // used only by [Scratch]
)

// listTables contains the table prefixes of the indexes that serve list requests. Each index has
// one row per live effect.
var listTables = [...]byte{tableCreated, tableState, tableOperation, tableTask}

// keyOf builds a key that consists of the table byte followed by the names, each prefixed with its
// length.
func keyOf(table byte, names ...string) []byte {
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

var errMalformedName = errors.New("a stored key or value contains a malformed length-prefixed name")

// cutName decodes the length-prefixed name at the start of b, and returns it along with the
// remaining bytes.
func cutName(b []byte) (name string, rest []byte, err error) {
	n, size := binary.Uvarint(b)
	if size <= 0 || n > uint64(len(b)-size) {
		return "", nil, errMalformedName
	}
	return string(b[size : size+int(n)]), b[size+int(n):], nil
}

// effectOf parses the effect ID from a list index key. `rest` is the part of the key that follows
// the table byte.
func effectOf(table byte, rest []byte) (events.EffectID, error) {
	names := 2
	if table == tableCreated {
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

func formatKey() []byte { return []byte{tableFormat} }

func recordKey(k aggregate.Key) []byte {
	return append(append(make([]byte, 0, 1+len(k.ID)), byte(k.Kind)), k.ID...)
}

func createdPrefix(t events.Tenant) []byte { return keyOf(tableCreated, string(t)) }

func statePrefix(t events.Tenant, s wire.State) []byte {
	return keyOf(tableState, string(t), string(s))
}

func operationPrefix(t events.Tenant, o events.OperationName) []byte {
	return keyOf(tableOperation, string(t), string(o))
}

func taskPrefix(t events.Tenant, id events.TaskID) []byte {
	return keyOf(tableTask, string(t), string(id))
}

func positionPrefix(id events.EffectID) []byte { return keyOf(tablePosition, string(id)) }

func positionKey(id events.EffectID, p events.Position) []byte {
	key := binary.BigEndian.AppendUint64(positionPrefix(id), p.Seq)
	return binary.BigEndian.AppendUint32(key, uint32(p.Index))
}

// positionOf parses the part of a key that follows a [positionPrefix].
func positionOf(rest []byte) (events.Position, error) {
	if len(rest) != 12 {
		return events.Position{}, errMalformedName
	}
	return events.Position{Seq: binary.BigEndian.Uint64(rest), Index: int(binary.BigEndian.Uint32(rest[8:]))}, nil
}

func nameKey(n Name) []byte {
	return keyOf(tableName, string(n.Tenant), string(n.RunID), string(n.CausalID))
}

func namedKey(id events.EffectID) []byte { return keyOf(tableNamed, string(id)) }

func intentKey(d events.Digest) []byte { return keyOf(tableIntent, string(d)) }

func idempotencyKey(k events.IdempotencyKey) []byte { return keyOf(tableIdempotency, string(k)) }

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
		if end[i]++; end[i] != 0 {
			return end[:i+1]
		}
	}
	return nil
}

func sequenceOf(rest []byte) uint64 {
	if len(rest) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(rest)
}

var tableNames = map[byte]string{
	tableFormat: "format", tableCreated: "effects by creation", tableState: "effects by state", tableOperation: "effects by operation",
	tableTask: "effects by task", tablePosition: "positions of effects", tableName: "effects by run and causal id",
	tableNamed: "names of effects", tableIntent: "effects by intent", tableIdempotency: "effects by idempotency key", tableTrace: "traces",
	tableContradicted: "contradicted effects", tableCharge: "spending by effect", tableDaily: "spending by day", tableHourly: "spending by hour",
	byte(aggregate.KindHead): "head", byte(aggregate.KindRules): "law", byte(aggregate.KindTask): "task", byte(aggregate.KindRun): "run",
	byte(aggregate.KindCausal): "collected effect", byte(aggregate.KindEffect): "effect", byte(aggregate.KindTotal): "sums by operation",
	byte(aggregate.KindTally): "sums by run", byte(aggregate.KindOpen): "open effects", byte(aggregate.KindHorizon): "effects by horizon",
	byte(aggregate.KindOpenTask): "open tasks", byte(aggregate.KindSealed): "protected payloads",
	byte(aggregate.KindReference):   "effects by provider reference",
	byte(aggregate.KindBusinessKey): "business key", byte(aggregate.KindCounter): "limit counter",
}

// rowDifference returns a [RowDifference] that describes the given key in human-readable form.
func rowDifference(key []byte, how string) RowDifference {
	d := RowDifference{Table: tableNames[key[0]], How: how}
	rest := key[1:]
	switch key[0] {
	case tableTrace:
		d.ID = strconv.FormatUint(sequenceOf(rest), 10)
	case tableCharge, tableDaily, tableHourly:
		if tenant, rest, err := cutName(rest); err == nil && len(rest) >= 8 {
			id := string(rest[8:])
			if g, _, err := cutGroup(rest[8:]); key[0] != tableCharge && err == nil {
				id = string(g.operation) + " " + string(g.task) + " " + string(g.principal)
			}
			d.ID = tenant + " " + events.Instant(sequenceOf(rest[:8])).String() + " " + id
		}
	case tablePosition:
		id, at, err := cutName(rest)
		if p, bad := positionOf(at); err == nil && bad == nil {
			d.ID = id + " " + p.String()
		}
	case tableCreated, tableState, tableOperation, tableTask, tableContradicted, tableName, tableNamed, tableIntent, tableIdempotency:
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
