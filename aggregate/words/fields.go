package words

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"strconv"
	"strings"

	"github.com/effectd/effectd/events"
)

// A Field is one value of a JSON document. Its strings are neither escaped nor truncated.
type Field struct {
	Label  string // the path to the value, such as items[0].sku
	Value  string
	IsJSON bool // Value is the document's own JSON text, rather than the contents of a string
}

// maxLabelLength limits how far a document is flattened. Once a label reaches this length, the
// value is shown as JSON instead of being split further. Every field repeats the labels of its
// parents, so without this limit, long keys would inflate the output.
const maxLabelLength = 60

// Fields flattens a JSON document, in document order. A document that parsers could read in
// different ways, such as one with duplicate names, becomes a single field.
func Fields(document events.Raw) []Field {
	if len(document) == 0 || string(document) == "{}" {
		return nil
	}
	all, err := appendFields(nil, jsontext.NewDecoder(bytes.NewReader(document)), "")
	if err != nil || !document.IsValid() {
		return []Field{{Label: "value", Value: string(document), IsJSON: true}}
	}
	return all
}

// appendFields reads the next JSON value from dec, and appends its fields.
func appendFields(all []Field, dec *jsontext.Decoder, path string) ([]Field, error) {
	kind, label := dec.PeekKind(), cmp.Or(path, "value")
	if isScalar := kind != '{' && kind != '['; isScalar || len(path) >= maxLabelLength {
		value, err := dec.ReadValue()
		if kind == '"' && len(value) > len(`""`) {
			text, err := jsontext.AppendUnquote(nil, value)
			return append(all, Field{Label: label, Value: string(text)}), err
		}
		return append(all, Field{Label: label, Value: string(value), IsJSON: true}), err
	}
	if _, err := dec.ReadToken(); err != nil {
		return nil, err
	}
	n := 0
	for ; dec.PeekKind() != '}' && dec.PeekKind() != ']'; n++ {
		var err error
		child := path + "[" + strconv.Itoa(n) + "]"
		if kind == '{' {
			var key jsontext.Token
			if key, err = dec.ReadToken(); err != nil {
				return nil, err
			}
			child = fieldPath(path, key.String())
		}
		if all, err = appendFields(all, dec, child); err != nil {
			return nil, err
		}
	}
	end, err := dec.ReadToken()
	if err == nil && n == 0 {
		all = append(all, Field{Label: label, Value: string(rune(kind)) + end.String(), IsJSON: true})
	}
	return all, err
}

// fieldPath returns the path of a field in an object. The key is quoted if it could be mistaken for
// a path.
func fieldPath(parent, key string) string {
	if key == "" || strings.ContainsAny(key, `.["`) {
		key = strconv.Quote(key)
	}
	if parent == "" {
		return key
	}
	return parent + "." + key
}
