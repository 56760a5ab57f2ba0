package clientconfig

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"
)

const codexSection = "mcp_servers"

// A tomlDocument is a TOML text with the positions of its parts. The parts of one entry can be
// anywhere in the text.
type tomlDocument struct {
	text  string
	items []tomlItem
}

// A tomlItem is a table's header, or a key with its value.
type tomlItem struct {
	path     []string    // from the root
	keys     []tomlToken // the end of the path, which the item spells out
	value    tomlToken   // for a header, the closing bracket
	elements []tomlToken
	isInline bool // it is inside an inline table
}

type tomlToken struct {
	kind       unstable.Kind
	content    string
	start, end int
}

func (f *File) parseTOML() error {
	err := toml.Unmarshal(blankByteOrderMark(f.Text), new(map[string]any))
	if invalid, ok := errors.AsType[*toml.DecodeError](err); ok {
		line, column := invalid.Position()
		cause, _, _ := strings.Cut(strings.TrimPrefix(err.Error(), "toml: "), ": ") // the rest may quote a credential
		err = fmt.Errorf("line %d, column %d: %s", line, column, cause)
	}
	if err != nil {
		return fmt.Errorf("%s is not valid TOML: %w", f.Path, err)
	}
	f.toml = &tomlDocument{}
	f.toml.replace(0, 0, string(f.Text))
	for _, name := range (tomlDraft{f.toml, []string{codexSection}}).Names() {
		f.Entries = append(f.Entries, &Entry{Name: name, Dialect: Codex, file: f})
	}
	return nil
}

func (doc *tomlDocument) draft(server string) tomlDraft {
	return tomlDraft{new(*doc), []string{codexSection, server}}
}

// replace changes a part of the text, and finds the items again.
func (doc *tomlDocument) replace(start, end int, text string) {
	doc.text, doc.items = doc.text[:start]+text+doc.text[end:], nil
	var parser unstable.Parser
	var table []string
	for parser.Reset(blankByteOrderMark([]byte(doc.text))); parser.NextExpression(); {
		node := parser.Expression()
		if node.Kind == unstable.KeyValue {
			doc.addKeyValue(table, node, false)
			continue
		}
		header := newTOMLItem(nil, node)
		at := doc.find(header.lastKey().end, "]")
		header.value = tomlToken{kind: node.Kind, start: at, end: at + 1}
		table, doc.items = header.path, append(doc.items, header)
	}
}

func (doc *tomlDocument) addKeyValue(table []string, node *unstable.Node, isInline bool) {
	item := newTOMLItem(table, node)
	item.value, item.isInline = tokenOf(node.Value()), isInline
	// The parser gives no range for an array or an inline table.
	item.value.start = len(doc.text) - len(strings.TrimLeft(doc.text[item.lastKey().end:], " \t="))
	item.value.end = tokenOf(node).end
	for children := node.Value().Children(); children.Next(); {
		if child := children.Node(); child.Kind == unstable.KeyValue {
			doc.addKeyValue(item.path, child, true)
		} else {
			item.elements = append(item.elements, tokenOf(child))
		}
	}
	doc.items = append(doc.items, item)
}

// find returns the offset of the next of the given characters, or the end of the text.
func (doc *tomlDocument) find(from int, characters string) int {
	if i := strings.IndexAny(doc.text[from:], characters); i >= 0 {
		return from + i
	}
	return len(doc.text)
}

func (doc *tomlDocument) lineStart(at int) int {
	first := len(doc.text) - len(strings.TrimPrefix(doc.text, byteOrderMark))
	return max(first, strings.LastIndexByte(doc.text[:at], '\n')+1)
}

func (doc *tomlDocument) lineBreak() string {
	if strings.Contains(doc.text, "\r\n") {
		return "\r\n"
	}
	return "\n"
}

func newTOMLItem(table []string, node *unstable.Node) tomlItem {
	item := tomlItem{path: slices.Clone(table)}
	for keys := node.Key(); keys.Next(); {
		key := tokenOf(keys.Node())
		item.path, item.keys = append(item.path, key.content), append(item.keys, key)
	}
	return item
}

func (item tomlItem) lastKey() tomlToken { return item.keys[len(item.keys)-1] }

func (item tomlItem) isBelow(path []string) bool {
	return len(item.path) > len(path) && slices.Equal(item.path[:len(path)], path)
}

func tokenOf(node *unstable.Node) tomlToken {
	return tomlToken{node.Kind, string(node.Data), int(node.Raw.Offset), int(node.Raw.Offset + node.Raw.Length)}
}
