package guard

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"
)

// An object is a JSON object whose members keep their order and their text.
type object []member

type member struct {
	name       string
	key, value jsontext.Value
}

// lenient accepts what common parsers accept, such as half of a surrogate pair.
var lenient = json.JoinOptions(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

// parseObject splits text, which the result refers to. After an error, it returns the members before it.
func parseObject(text []byte) (o object, err error) {
	d := jsontext.NewDecoder(bytes.NewBuffer(text), lenient)
	next := func() (jsontext.Value, error) {
		v, err := d.ReadValue()
		end := int(d.InputOffset())
		return text[end-len(v) : end : end], err
	}
	if t, err := d.ReadToken(); err != nil || t.Kind() != '{' {
		return nil, errors.New("it is not a JSON object")
	}
	for d.PeekKind() != '}' {
		var m member
		if m.key, err = next(); err != nil {
			return o, err
		}
		if m.value, err = next(); err != nil {
			return o, err
		}
		m.name = stringOf(m.key)
		o = append(o, m)
	}
	if _, err := d.ReadToken(); err != nil {
		return o, err
	}
	if _, err := d.ReadToken(); !errors.Is(err, io.EOF) {
		return o, errors.New("other text follows the JSON object")
	}
	return o, nil
}

// get returns a member's value, or nil if it is absent or null.
func (o object) get(name string) jsontext.Value {
	for _, m := range o {
		if m.name == name && m.value.Kind() != 'n' {
			return m.value
		}
	}
	return nil
}

func (o object) has(name string) bool {
	return slices.ContainsFunc(o, func(m member) bool { return m.name == name })
}

// child returns a member that is an object, or nil.
func (o object) child(name string) object {
	child, _ := parseObject(o.get(name))
	return child
}

// with returns a copy in which the member has the given value.
func (o object) with(name string, value jsontext.Value) object {
	o = slices.Clone(o)
	if i := slices.IndexFunc(o, func(m member) bool { return m.name == name }); i >= 0 {
		o[i].value = value
		return o
	}
	return append(o, member{name, quote(name), value})
}

func (o object) without(name string) object {
	return slices.DeleteFunc(slices.Clone(o), func(m member) bool { return m.name == name })
}

func (o object) text() jsontext.Value {
	text := []byte{'{'}
	for i, m := range o {
		if i > 0 {
			text = append(text, ',')
		}
		text = append(append(append(text, m.key...), ':'), m.value...)
	}
	return append(text, '}')
}

// checkKeys returns an error if parsers could disagree about the object's members: if a key is
// repeated, or merely resembles one of the given names.
func (o object) checkKeys(names ...string) error {
	seen := map[string]bool{}
	for _, m := range o {
		if seen[m.name] {
			return fmt.Errorf("the key %.80q is repeated", m.name)
		}
		seen[m.name] = true
		if m.name == "__proto__" {
			return errors.New(`the key "__proto__" can hide other keys`)
		}
		for _, name := range names {
			if isVariant(m.name, name) {
				return fmt.Errorf("the key %.80q could be read as %q", m.name, name)
			}
		}
	}
	return nil
}

// isVariant reports whether text is not name, but equals it for a parser that ignores case or
// punctuation, or that ends a string at a zero byte.
func isVariant(text, name string) bool {
	letters := func(r rune) rune {
		if !unicode.IsLetter(r) {
			return -1
		}
		return unicode.ToLower(unicode.ToUpper(r))
	}
	start, _, _ := strings.Cut(text, "\x00")
	return text != name && strings.Map(letters, start) == strings.Map(letters, name)
}

// stringOf returns the content of a JSON string, or "" for any other value.
func stringOf(v jsontext.Value) string {
	if v.Kind() != '"' {
		return ""
	}
	text, _ := jsontext.AppendUnquote(nil, v) // invalid characters are replaced
	return string(text)
}

func quote(s string) jsontext.Value {
	text, _ := jsontext.AppendQuote(nil, s) // invalid characters are replaced
	return text
}

// itemsOf returns the items of a JSON array, or nil for any other text.
func itemsOf(v jsontext.Value) (items []jsontext.Value) {
	if v.Kind() != '[' || json.Unmarshal(v, &items, lenient) != nil {
		return nil
	}
	return items
}

func arrayOf(items ...jsontext.Value) jsontext.Value {
	text := []byte{'['}
	for i, item := range items {
		if i > 0 {
			text = append(text, ',')
		}
		text = append(text, item...)
	}
	return append(text, ']')
}
