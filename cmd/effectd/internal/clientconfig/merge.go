package clientconfig

import (
	"bytes"
	"encoding/json/jsontext"
	"slices"

	"github.com/tailscale/hujson"
)

// Edits names the parts of an entry that were changed after `effectd wrap` wrote it.
type Edits struct {
	Merged   []string // the client's own settings, and "env"
	Unmerged []string // other members, and "comments"
}

// MergeInto returns the text from which `effectd wrap` made e, with the edits that e has
// received since. It ignores the command line and the layout. Without edits, it returns `original`.
func (e *Entry) MergeInto(original string) (text string, edits Edits) {
	root, _ := hujson.Parse([]byte(original)) // an invalid text is not an object
	base := &Entry{}
	base.object, _ = root.Value.(*hujson.Object)
	if base.object == nil {
		return original, Edits{Unmerged: []string{"all members"}}
	}
	var seen []string
	for _, m := range slices.Concat(e.object.Members, base.object.Members) {
		name := nameOf(m)
		if slices.Contains(seen, name) || name == "type" || name == "command" || name == "args" {
			continue
		}
		seen = append(seen, name)
		value, isLaunch := e.member(name), slices.Contains(launchMembers, name)
		switch {
		case isLaunch && (value == nil || string(value) == "{}"), !isLaunch && isSameJSON(value, base.member(name)):
		case !isLaunch:
			setMember(base.object, name, value)
			edits.Merged = append(edits.Merged, name)
		case name == "env" && base.addVariables(value):
			edits.Merged = append(edits.Merged, name)
		default:
			edits.Unmerged = append(edits.Unmerged, name)
		}
	}
	// Standardize replaces comments with spaces.
	if plain, err := hujson.Standardize(bytes.Clone(e.text)); err != nil || bytes.Count(plain, []byte("/")) != bytes.Count(e.text, []byte("/")) {
		edits.Unmerged = append(edits.Unmerged, "comments")
	}
	return string(root.Pack()), edits
}

// addVariables adds the members of an object to the entry's "env", and reports whether it could.
func (e *Entry) addVariables(object []byte) bool {
	added, _ := hujson.Parse(object) // an invalid text has no members
	if len(membersOf(added)) == 0 || e.member("command") == nil {
		return false
	}
	if e.member("env") == nil {
		setMember(e.object, "env", []byte("{}"))
	}
	env, ok := findMember(e.object, "env").Value.(*hujson.Object)
	if !ok {
		return false
	}
	for _, m := range membersOf(added) {
		setMember(env, nameOf(m), compact(m.Value))
	}
	return true
}

// findMember returns the value of the last member of that name, or nil.
func findMember(o *hujson.Object, name string) *hujson.Value {
	for i, m := range slices.Backward(o.Members) {
		if nameOf(m) == name {
			return &o.Members[i].Value
		}
	}
	return nil
}

// setMember replaces, adds or, if the text is nil, removes a member. It keeps the layout.
func setMember(o *hujson.Object, name string, text []byte) {
	value, _ := hujson.Parse(text) // the text comes from a parsed file
	switch old := findMember(o, name); {
	case text == nil:
		o.Members = slices.DeleteFunc(o.Members, func(m hujson.ObjectMember) bool { return nameOf(m) == name })
		if n := len(o.Members); n > 0 {
			o.Members[n-1].Value.AfterExtra = nil // anything else would add a trailing comma
		}
	case old != nil:
		old.Value = value.Value
	default:
		m := hujson.ObjectMember{Name: hujson.Value{Value: hujson.String(name)}, Value: hujson.Value{BeforeExtra: hujson.Extra(" "), Value: value.Value}}
		if len(o.Members) > 0 {
			m.Name.BeforeExtra = hujson.Extra(lastLineBreak(o.Members[0].Name.BeforeExtra))
			if len(m.Name.BeforeExtra) == 0 {
				m.Name.BeforeExtra = hujson.Extra(" ")
			}
		}
		o.Members = append(o.Members, m)
	}
}

func isSameJSON(a, b jsontext.Value) bool {
	x, y := a.Clone(), b.Clone()
	return bytes.Equal(a, b) || x.Canonicalize() == nil && y.Canonicalize() == nil && bytes.Equal(x, y)
}
