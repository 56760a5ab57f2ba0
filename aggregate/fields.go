package aggregate

import (
	"bytes"
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// FieldValues returns the names and values by which a [wire.FieldFilter] finds an effect. They include
// each element of an array.
func (s *State) FieldValues(p *events.Prepared) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for name, value := range s.listedFields(p) {
			if !yield(name, wire.FieldText(value)) {
				return
			}
			if value[0] != '[' {
				continue
			}
			for _, element := range childrenOf(value) {
				if !yield(name, wire.FieldText(element)) {
					return
				}
			}
		}
	}
}

// ShownFields returns those of the named exposed fields that an effect has, or nil if it has none. The
// caller must check that the reader may see the effect and read the log.
func (s *State) ShownFields(p *events.Prepared, names []string) (shown map[string]events.Raw) {
	for name, value := range s.listedFields(p) {
		if !slices.Contains(names, name) && !slices.Contains(names, wire.AnyField) {
			continue
		}
		if shown == nil {
			shown = map[string]events.Raw{}
		}
		shown[name] = value
	}
	return shown
}

// listedFields returns the exposed fields that a list can compare and show. They come from the log's
// entry alone, so shredding does not change them.
func (s *State) listedFields(p *events.Prepared) iter.Seq2[string, events.Raw] {
	return func(yield func(string, events.Raw) bool) {
		op, logged := s.contract(&p.Binding), p.Payload
		if p.PayloadRef != "" {
			logged = p.Exposed
		}
		if op == nil || !bytes.HasPrefix(logged, []byte("{")) {
			return
		}
		for name, value := range childrenOf(logged) {
			if isListedField(op.Contract, name) && !yield(name, value) {
				return
			}
		}
	}
}

// isListedField leaves out the arguments of a guarded call and their digest, because they may contain
// credentials.
func isListedField(c *operation.Contract, name string) bool {
	isArgument := c.Guarded && strings.HasPrefix(name, "arguments")
	return !isArgument && slices.Contains(c.Exposes, name)
}

var childDecoders = sync.Pool{New: func() any { return new(jsontext.Decoder) }}

// childrenOf returns the members of a JSON object, or the elements of an array with empty names.
func childrenOf(parent events.Raw) iter.Seq2[string, events.Raw] {
	return func(yield func(string, events.Raw) bool) {
		d := childDecoders.Get().(*jsontext.Decoder)
		defer childDecoders.Put(d)
		d.Reset(bytes.NewReader(parent), jsontext.AllowDuplicateNames(true))
		// next returns a part of parent, or nil at its end.
		next := func() events.Raw {
			if kind := d.PeekKind(); kind == '}' || kind == ']' {
				return nil
			}
			value, err := d.ReadValue()
			if err != nil {
				return nil
			}
			end := int(d.InputOffset())
			return parent[end-len(value) : end : end]
		}
		_, _ = d.ReadToken() // an error recurs in the next read
		for {
			name := ""
			if parent[0] == '{' {
				name = wire.FieldText(next())
			}
			if value := next(); value == nil || !yield(name, value) {
				return
			}
		}
	}
}

// HasCollected reports whether an effect has been collected. A tenant, or a tenant and a run, narrow
// the question unless they are empty.
func (s *State) HasCollected(tenant events.Tenant, run events.RunID) bool {
	prefix := ""
	switch {
	case tenant == "":
	case run == "":
		prefix = runKey(tenant, "")
	default:
		prefix = causalKey(tenant, run, "")
	}
	for key, c := range scanMergedRecords(s, s.causal, KindCausal, prefix) {
		if !strings.HasPrefix(key, prefix) {
			break
		}
		if c.Collected {
			return true
		}
	}
	return false
}
