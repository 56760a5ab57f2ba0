package operation

import (
	"bytes"
	"encoding/xml"
	"errors"
	"io"
	"strings"
)

// An xmlElement is an element whose end tag has not been read yet.
type xmlElement struct {
	members map[string]any
	text    []byte
}

func (e *xmlElement) add(name string, value any) {
	if e.members == nil {
		e.members = map[string]any{}
	}
	switch earlier := e.members[name].(type) {
	case nil:
		e.members[name] = value
	case []any:
		e.members[name] = append(earlier, value)
	default:
		e.members[name] = []any{earlier, value}
	}
}

func (e *xmlElement) value() any {
	if e.members == nil {
		return string(e.text)
	}
	if text := bytes.TrimSpace(e.text); len(text) > 0 {
		e.members["#text"] = string(text)
	}
	return e.members
}

// parseXML converts an XML document to a map with a single entry, which maps the name of the root
// element to its value.
//
// An element that has no attributes or children is represented by its text. Any other element is
// represented by a map, in which children are stored under their local names, attributes under
// "@name", and text under "#text". Children that share a name are collected into a list. Entities
// declared in a DTD are never expanded.
//
// parseXML returns false if body is not a single well-formed UTF-8 document, or if it exceeds
// maxResponseDepth.
func parseXML(body []byte) (any, bool) {
	decoder := xml.NewDecoder(bytes.NewReader(bytes.TrimPrefix(body, []byte("\uFEFF"))))
	decoder.CharsetReader = func(charset string, r io.Reader) (io.Reader, error) {
		if !strings.EqualFold(charset, "us-ascii") {
			return nil, errors.ErrUnsupported
		}
		return r, nil
	}
	document := &xmlElement{}
	open := []*xmlElement{document}
	for {
		token, err := decoder.Token()
		if err != nil {
			if !errors.Is(err, io.EOF) || document.members == nil || len(bytes.TrimSpace(document.text)) > 0 {
				return nil, false
			}
			return document.members, true
		}
		current := open[len(open)-1]
		switch token := token.(type) {
		case xml.StartElement:
			if len(open) > maxResponseDepth || document.members != nil {
				return nil, false
			}
			child := &xmlElement{}
			for _, a := range token.Attr {
				if a.Name.Space != "xmlns" && a.Name != (xml.Name{Local: "xmlns"}) {
					child.add("@"+a.Name.Local, a.Value)
				}
			}
			open = append(open, child)
		case xml.EndElement:
			// the decoder has already checked that the tag matches the open element
			open = open[:len(open)-1]
			open[len(open)-1].add(token.Name.Local, current.value())
		case xml.CharData:
			current.text = append(current.text, token...)
		}
	}
}
