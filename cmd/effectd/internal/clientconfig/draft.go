package clientconfig

import (
	"bytes"
	"slices"

	"github.com/go-json-experiment/json"
	"github.com/tailscale/hujson"
)

// A Draft is an editable copy of an entry, or an object inside that copy. Its edits keep the comments
// and the layout, and each has an inverse that restores the bytes.
type Draft struct{ object *hujson.Object }

// A Value is a JSON value, spelled as in the file.
type Value = hujson.ValueTrimmed

// Quote returns a string as a value.
func Quote(s string) Value { return hujson.String(s) }

// NewDraft parses an entry's text. The draft is empty unless the text is an object.
func NewDraft(text string) Draft {
	v, _ := hujson.Parse([]byte(text)) // the text comes from a parsed file
	return draftOf(v.Value)
}

func draftOf(v Value) Draft {
	if o, ok := v.(*hujson.Object); ok {
		return Draft{o}
	}
	return Draft{&hujson.Object{}}
}

// Text returns the edited text.
func (d Draft) Text() string { return string(hujson.Value{Value: d.object}.Pack()) }

// Names returns the names of the members, in order.
func (d Draft) Names() (names []string) {
	for _, m := range d.object.Members {
		names = append(names, nameOf(m))
	}
	return names
}

func (d Draft) index(name string) int { return slices.Index(d.Names(), name) }

// Has reports whether a member exists.
func (d Draft) Has(name string) bool { return d.index(name) >= 0 }

// Get returns a member's value, or nil.
func (d Draft) Get(name string) Value {
	if v := findMember(d.object, name); v != nil {
		return v.Value
	}
	return nil
}

// Scalar returns a string's content, or the text of another scalar. Otherwise it returns "".
func (d Draft) Scalar(name string) string {
	literal, _ := d.Get(name).(hujson.Literal)
	return literal.String()
}

// Strings returns the elements of a member that is an array of strings.
func (d Draft) Strings(name string) (list []string, ok bool) {
	v := findMember(d.object, name)
	ok = v != nil && v.Value.Kind() == '[' && json.Unmarshal(compact(*v), &list) == nil
	return list, ok
}

// Child returns a member that is an object. Otherwise it returns an empty draft.
func (d Draft) Child(name string) Draft { return draftOf(d.Get(name)) }

// Set replaces the value of an existing member.
func (d Draft) Set(name string, v Value) { findMember(d.object, name).Value = v }

// Rename renames an existing member.
func (d Draft) Rename(from, to string) { d.object.Members[d.index(from)].Name.Value = Quote(to) }

// Add adds a member after another one, or first if that one is missing. Remove is its inverse.
func (d Draft) Add(after, name string, v Value) {
	m := hujson.ObjectMember{Name: hujson.Value{Value: Quote(name)}, Value: hujson.Value{BeforeExtra: space, Value: v}}
	i := d.index(after)
	if len(d.object.Members) > 0 {
		m.Name.BeforeExtra = hujson.Extra(lastLineBreak(d.object.Members[max(i, 0)].Name.BeforeExtra))
	}
	if i >= 0 {
		if len(m.Name.BeforeExtra) == 0 {
			m.Name.BeforeExtra = space
		}
		previous := &d.object.Members[i].Value
		m.Value.AfterExtra, previous.AfterExtra = previous.AfterExtra, nil // it stands for a trailing comma
	}
	d.object.Members = slices.Insert(d.object.Members, i+1, m)
}

// AddObject is like Add for an empty object.
func (d Draft) AddObject(after, name string) { d.Add(after, name, &hujson.Object{}) }

// Remove removes an existing member.
func (d Draft) Remove(name string) {
	i, members := d.index(name), d.object.Members
	if i > 0 {
		members[i-1].Value.AfterExtra = members[i].Value.AfterExtra
	}
	d.object.Members = slices.Delete(members, i, i+1)
}

var space = hujson.Extra(" ")

// Command returns the command line, or nil if "command" or "args" has the wrong type. The other
// methods for the command line require that it is not nil, and count its words from 0.
func (d Draft) Command() []string {
	args, ok := d.Strings("args")
	if !ok && d.Has("args") {
		return nil
	}
	if d.Scalar("command") == "" || d.Get("command").Kind() != '"' {
		return nil
	}
	return append([]string{d.Scalar("command")}, args...)
}

// Prepend puts words before the command line. Strip is its inverse.
func (d Draft) Prepend(words []string) {
	added := append(elementsOf(words[1:]), hujson.Value{BeforeExtra: space, Value: d.Get("command")})
	d.Set("command", Quote(words[0]))
	args, ok := d.Get("args").(*hujson.Array)
	switch {
	case !ok: // the space before the bracket distinguishes this from an array that was empty
		d.Add("command", "args", &hujson.Array{Elements: added, AfterExtra: space})
		return
	case len(args.Elements) == 0:
		added[0].BeforeExtra, args.AfterExtra = args.AfterExtra, nil
	default:
		first := &args.Elements[0]
		if added[0].BeforeExtra = hujson.Extra(lastLineBreak(first.BeforeExtra)); len(added[0].BeforeExtra) == 0 {
			first.BeforeExtra = slices.Concat(space, first.BeforeExtra)
		}
	}
	args.Elements = append(added, args.Elements...)
}

// Strip removes the first n words of a longer command line.
func (d Draft) Strip(n int) {
	args := d.Get("args").(*hujson.Array)
	d.Set("command", args.Elements[n-1].Value)
	lead := args.Elements[0].BeforeExtra
	switch args.Elements = args.Elements[n:]; {
	case len(args.Elements) > 0:
		if first := &args.Elements[0]; lastLineBreak(first.BeforeExtra) == "" {
			first.BeforeExtra = bytes.TrimPrefix(first.BeforeExtra, space)
		}
	case len(args.AfterExtra) > 0:
		d.Remove("args")
	default:
		args.AfterExtra = lead
	}
}

// Splice replaces the words from i up to j, where i is at least 2.
func (d Draft) Splice(i, j int, words ...string) {
	args := d.Get("args").(*hujson.Array)
	args.Elements = slices.Replace(args.Elements, i-1, j-1, elementsOf(words)...)
}

func elementsOf(words []string) (elements []hujson.Value) {
	for _, word := range words {
		elements = append(elements, hujson.Value{BeforeExtra: space, Value: Quote(word)})
	}
	return elements
}
