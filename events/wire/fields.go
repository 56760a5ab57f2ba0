package wire

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strings"

	"github.com/effectd/effectd/events"
)

// AnyField is the name that stands for every exposed field.
const AnyField = "*"

// maxListedFields limits the conditions of a [FieldFilter], and the fields that a list shows.
const maxListedFields = 64

// A FieldFilter selects the effects whose exposed fields have all of the given values. It maps a field's
// name, or [AnyField], to values in the form of [FieldText]. An array also has each of its elements.
type FieldFilter map[string][]string

// FieldText returns the text of a JSON string, and the JSON text of any other value.
func FieldText(value events.Raw) string {
	if !bytes.HasPrefix(value, []byte(`"`)) {
		return string(value)
	}
	if bytes.IndexByte(value, '\\') < 0 {
		return strings.TrimSuffix(string(value[1:]), `"`)
	}
	text, _ := jsontext.AppendUnquote(nil, value) // the value has been parsed before
	return string(text)
}

var errFieldCondition = errors.New("a condition must have the form NAME=VALUE")

// Add adds a condition of the form NAME=VALUE.
func (f FieldFilter) Add(condition string) error {
	name, value, hasValue := strings.Cut(condition, "=")
	if !hasValue || name == "" {
		return errFieldCondition
	}
	f[name] = append(f[name], value)
	return nil
}

// UnmarshalJSON accepts an object that maps each name to a value or to an array of values. It also
// accepts "NAME=VALUE", and an array of such strings or of objects with a name and a value.
func (f *FieldFilter) UnmarshalJSON(text []byte) error {
	*f = FieldFilter{}
	if jsontext.Value(text).Kind() != '{' {
		for _, condition := range elementsOf(text) {
			if err := f.addEncoded(condition); err != nil {
				return err
			}
		}
		return nil
	}
	var members map[string]jsontext.Value
	if err := json.Unmarshal(text, &members); err != nil {
		return err
	}
	for name, values := range members {
		(*f)[name] = nil
		for _, value := range elementsOf(values) {
			(*f)[name] = append((*f)[name], FieldText(value))
		}
	}
	return nil
}

func (f FieldFilter) addEncoded(condition jsontext.Value) error {
	if condition.Kind() == '"' {
		return f.Add(FieldText(condition))
	}
	var pair struct {
		Name  string         `json:"name"`
		Value jsontext.Value `json:"value"`
	}
	if json.Unmarshal(condition, &pair, json.RejectUnknownMembers(true)) != nil || pair.Value == nil {
		return errFieldCondition
	}
	f[pair.Name] = append(f[pair.Name], FieldText(pair.Value))
	return nil
}

// elementsOf returns the elements of an array, and any other value by itself.
func elementsOf(value jsontext.Value) (all []jsontext.Value) {
	if value.Kind() != '[' || json.Unmarshal(value, &all) != nil {
		return []jsontext.Value{value}
	}
	return all
}

func (f *FieldFilter) check() *Error {
	if f == nil {
		return nil
	}
	conditions := 0
	for name, values := range *f {
		if name == "" || len(values) == 0 {
			return FieldError(InvalidRequest, "fields", "each condition needs a name and a value")
		}
		conditions += len(values)
	}
	if conditions > maxListedFields {
		return FieldError(InvalidRequest, "fields", fmt.Sprintf("must not have more than %d conditions", maxListedFields))
	}
	return nil
}

func checkShownFields(names *[]string) *Error {
	if names != nil && len(*names) > maxListedFields {
		return FieldError(InvalidRequest, "show_fields", fmt.Sprintf("must not have more than %d names", maxListedFields))
	}
	return nil
}

// HasFieldFilter reports whether r has a condition in Fields.
func (r *ListRequest) HasFieldFilter() bool { return r.Fields != nil && len(*r.Fields) > 0 }
