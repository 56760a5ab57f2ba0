package clientconfig

import (
	"bytes"
	"encoding/json/v2"
	"slices"

	"github.com/tailscale/hujson"
)

// A jsonDraft is a [Draft] of a JSON object.
type jsonDraft struct {
	object *hujson.Object
	isList bool // "command" is an array, and there is no "args"
	// keepsEmptyArgs is set if the client writes "args" even for a command without arguments, as
	// Claude Code and Gemini CLI do. It matters only after the client has reformatted the file.
	keepsEmptyArgs bool
}

func parseValue(text Value) hujson.ValueTrimmed {
	v, _ := hujson.Parse([]byte(text)) // the text comes from a parsed file
	return v.Value
}

func spell(v hujson.ValueTrimmed) Value { return Value(hujson.Value{Value: v}.Pack()) }

func draftOf(v hujson.ValueTrimmed) jsonDraft {
	if o, ok := v.(*hujson.Object); ok {
		return jsonDraft{object: o}
	}
	return jsonDraft{object: &hujson.Object{}}
}

func (d jsonDraft) Clone() Draft {
	d.object = draftOf(parseValue(spell(d.object))).object
	return d
}

func (d jsonDraft) Text() string { return string(spell(d.object)) }

func (d jsonDraft) Names() (names []string) {
	for _, m := range d.object.Members {
		names = append(names, nameOf(m))
	}
	return names
}

func (d jsonDraft) index(name string) int { return slices.Index(d.Names(), name) }

func (d jsonDraft) Has(name string) bool { return d.index(name) >= 0 }

func (d jsonDraft) Get(name string) Value { return spell(d.value(name)) }

func (d jsonDraft) Element(name string, i int) Value { return spell(d.array(name).Elements[i].Value) }

func (d jsonDraft) array(name string) *hujson.Array { return d.value(name).(*hujson.Array) }

// value returns nil for a missing member.
func (d jsonDraft) value(name string) hujson.ValueTrimmed {
	if v := findMember(d.object, name); v != nil {
		return v.Value
	}
	return nil
}

func (d jsonDraft) Scalar(name string) string {
	literal, _ := d.value(name).(hujson.Literal)
	return literal.String()
}

func (d jsonDraft) Strings(name string) (list []string, ok bool) {
	v := findMember(d.object, name)
	ok = v != nil && v.Value.Kind() == '[' && json.Unmarshal(compact(*v), &list) == nil
	return list, ok
}

func (d jsonDraft) Child(name string) Draft { return draftOf(d.value(name)) }

func (d jsonDraft) Set(name string, v Value) { findMember(d.object, name).Value = parseValue(v) }

func (d jsonDraft) Rename(from, to string) {
	d.object.Members[d.index(from)].Name.Value = hujson.String(to)
}

func (d jsonDraft) Add(after, name string, v Value) {
	m := hujson.ObjectMember{Name: hujson.Value{Value: hujson.String(name)}, Value: hujson.Value{BeforeExtra: space, Value: parseValue(v)}}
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

func (d jsonDraft) Remove(name string) {
	i, members := d.index(name), d.object.Members
	if i > 0 {
		members[i-1].Value.AfterExtra = members[i].Value.AfterExtra
	}
	d.object.Members = slices.Delete(members, i, i+1)
}

var space = hujson.Extra(" ")

func (d jsonDraft) Command() []string {
	if d.isList {
		if words, ok := d.Strings("command"); ok && len(words) > 0 && words[0] != "" {
			return words
		}
		return nil
	}
	args, ok := d.Strings("args")
	if !ok && d.Has("args") {
		return nil
	}
	if d.Scalar("command") == "" || d.value("command").Kind() != '"' {
		return nil
	}
	return append([]string{d.Scalar("command")}, args...)
}

func (d jsonDraft) Prepend(words []string) {
	if d.isList {
		prependElements(d.array("command"), elementsOf(words))
		return
	}
	added := append(elementsOf(words[1:]), hujson.Value{BeforeExtra: space, Value: d.value("command")})
	d.Set("command", Quote(words[0]))
	if d.Has("args") {
		prependElements(d.array("args"), added)
	} else { // the space before the bracket distinguishes this from an array that was empty
		d.Add("command", "args", spell(&hujson.Array{Elements: added, AfterExtra: space}))
	}
}

func prependElements(list *hujson.Array, added []hujson.Value) {
	if len(list.Elements) == 0 {
		added[0].BeforeExtra, list.AfterExtra = list.AfterExtra, nil
	} else {
		first := &list.Elements[0]
		added[0].BeforeExtra = hujson.Extra(lastLineBreak(first.BeforeExtra))
		if len(added[0].BeforeExtra) == 0 {
			first.BeforeExtra = slices.Concat(space, first.BeforeExtra)
		}
	}
	list.Elements = append(added, list.Elements...)
}

func (d jsonDraft) Strip(n int) {
	if d.isList {
		stripElements(d.array("command"), n)
		return
	}
	d.Set("command", d.Element("args", n-1))
	switch args := d.array("args"); {
	case n < len(args.Elements):
		stripElements(args, n)
	case len(args.AfterExtra) == 0:
		args.Elements, args.AfterExtra = nil, args.Elements[0].BeforeExtra
	case d.keepsEmptyArgs && !bytes.Equal(args.AfterExtra, space):
		d.Set("args", "[]")
	default:
		d.Remove("args")
	}
}

func stripElements(list *hujson.Array, n int) {
	list.Elements = list.Elements[n:]
	if first := &list.Elements[0]; lastLineBreak(first.BeforeExtra) == "" {
		first.BeforeExtra = bytes.TrimPrefix(first.BeforeExtra, space)
	}
}

func (d jsonDraft) Splice(i, j int, words ...string) {
	name := "command"
	if !d.isList {
		name, i, j = "args", i-1, j-1
	}
	list := d.array(name)
	list.Elements = slices.Replace(list.Elements, i, j, elementsOf(words)...)
}

func elementsOf(words []string) (elements []hujson.Value) {
	for _, word := range words {
		elements = append(elements, hujson.Value{BeforeExtra: space, Value: hujson.String(word)})
	}
	return elements
}
