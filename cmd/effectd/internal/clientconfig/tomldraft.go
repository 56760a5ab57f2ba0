package clientconfig

import (
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2/unstable"
)

// A tomlDraft is a [Draft] of the table at a path.
type tomlDraft struct {
	doc  *tomlDocument
	path []string
}

func (d tomlDraft) Text() string { return d.doc.text }

func (d tomlDraft) Clone() Draft { return tomlDraft{new(*d.doc), d.path} }

func (d tomlDraft) Names() (names []string) {
	for _, item := range d.doc.items {
		if item.isBelow(d.path) && !slices.Contains(names, item.path[len(d.path)]) {
			names = append(names, item.path[len(d.path)])
		}
	}
	return names
}

func (d tomlDraft) Has(name string) bool { return slices.Contains(d.Names(), name) }

// item returns the item at a relative path, or the zero value.
func (d tomlDraft) item(names ...string) tomlItem {
	path := slices.Concat(d.path, names)
	for _, item := range d.doc.items {
		if slices.Equal(item.path, path) {
			return item
		}
	}
	return tomlItem{}
}

func (d tomlDraft) spelling(t tomlToken) Value { return Value(d.doc.text[t.start:t.end]) }

func (d tomlDraft) Get(name string) Value { return d.spelling(d.item(name).value) }

func (d tomlDraft) Scalar(name string) string { return d.item(name).value.content }

func (d tomlDraft) Strings(name string) (list []string, ok bool) {
	item := d.item(name)
	for _, element := range item.elements {
		if element.kind != unstable.String {
			return nil, false
		}
		list = append(list, element.content)
	}
	return list, item.value.kind == unstable.Array
}

func (d tomlDraft) Element(name string, i int) Value { return d.spelling(d.item(name).elements[i]) }

func (d tomlDraft) Child(name string) Draft {
	return tomlDraft{d.doc, append(slices.Clone(d.path), name)}
}

func (d tomlDraft) Set(name string, v Value) {
	old := d.item(name).value
	d.doc.replace(old.start, old.end, string(v))
}

var bareKeyPattern = regexp.MustCompile(`^[\w-]+$`)

// Rename keeps a key's quotes.
func (d tomlDraft) Rename(from, to string) {
	for _, item := range slices.Backward(d.doc.items) {
		i := len(d.path) - (len(item.path) - len(item.keys))
		if !item.isBelow(d.path) || i < 0 || item.keys[i].content != from {
			continue
		}
		key, text := item.keys[i], to
		if first := d.doc.text[key.start]; first == '\'' {
			text = "'" + to + "'"
		} else if first == '"' || !bareKeyPattern.MatchString(to) {
			text = string(Quote(to))
		}
		d.doc.replace(key.start, key.end, text)
	}
}

// Add requires that a table without members is inline.
func (d tomlDraft) Add(after, name string, v Value) {
	doc, text := d.doc, name+" = "+string(v)
	if names := d.Names(); !d.Has(after) && len(names) > 0 {
		after = names[0]
	}
	var at int
	// The new member repeats the indentation and the dotted keys of the previous one.
	switch previous := d.item(after); {
	case previous.keys == nil:
		at = d.item().value.start + 1
	case previous.isInline:
		at, text = previous.value.end, ", "+doc.text[previous.keys[0].start:previous.lastKey().start]+text
	default:
		key := previous.lastKey().start
		at, text = doc.find(previous.value.end, "\r\n"), doc.lineBreak()+doc.text[doc.lineStart(key):key]+text
	}
	doc.replace(at, at, text)
}

func (d tomlDraft) Remove(name string) {
	doc, item := d.doc, d.item(name)
	if item.keys == nil { // a table of dotted keys ends with its last member
		return
	}
	start, end := item.keys[0].start, item.value.end
	before, hasComma := strings.CutSuffix(strings.TrimRight(doc.text[:start], " \t"), ",")
	switch {
	case !item.isInline:
		start = len(strings.TrimSuffix(strings.TrimSuffix(doc.text[:doc.lineStart(start)], "\n"), "\r"))
	case hasComma:
		start = len(before)
	default:
		end = len(doc.text) - len(strings.TrimLeft(doc.text[end:], " \t,"))
	}
	doc.replace(start, end, "")
}

func (d tomlDraft) Command() []string {
	args, ok := d.Strings("args")
	if !ok && d.Has("args") {
		return nil
	}
	if d.Scalar("command") == "" || d.item("command").value.kind != unstable.String {
		return nil
	}
	return append([]string{d.Scalar("command")}, args...)
}

// Prepend leaves a final comma in an array that was empty, which distinguishes it from a new one.
func (d tomlDraft) Prepend(words []string) {
	var added Value
	for _, word := range words[1:] {
		added += Quote(word) + ", "
	}
	added += d.Get("command")
	d.Set("command", Quote(words[0]))
	if !d.Has("args") {
		d.Add("command", "args", "["+added+"]")
		return
	}
	args := d.item("args")
	at := args.value.end - 1
	if len(args.elements) > 0 {
		at = args.elements[0].start
	}
	d.doc.replace(at, at, string(added)+", ")
}

func (d tomlDraft) Strip(n int) {
	d.Set("command", d.Element("args", n-1))
	switch args := d.item("args"); {
	case n < len(args.elements):
		d.doc.replace(args.elements[0].start, args.elements[n].start, "")
	case strings.HasSuffix(string(d.Get("args")), ", ]"):
		d.doc.replace(args.elements[0].start, args.value.end-1, "")
	default:
		d.Remove("args")
	}
}

func (d tomlDraft) Splice(i, j int, words ...string) {
	var added Value
	for _, word := range words {
		added += ", " + Quote(word)
	}
	elements := d.item("args").elements
	d.doc.replace(elements[i-2].end, elements[j-2].end, string(added))
}
