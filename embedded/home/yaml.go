package home

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/duration"
)

// ParseYAML strictly decodes a single YAML document. Errors include the file name, line and column.
// Unknown keys are an error unless the file declares a newer format version. Ambiguous values, such
// as `010` or an empty `expires_at`, are also rejected.
func ParseYAML(file string, text []byte, into any) error {
	return parseYAML(file, text, into, true)
}

func parseYAML(file string, text []byte, into any, refuseAmbiguous bool) error {
	text, err := decodeText(file, text)
	if err != nil {
		return err
	}
	if err := checkExpansion(file, text); err != nil {
		return err
	}
	if line, by := operation.Comments(string(text)); by != "" {
		return fmt.Errorf("%s:%d: YAML does not treat %s as a line break, so the text after it is still part of the comment; save the file with LF or "+"CRLF line endings", file, line, by)
	}
	strict := []yaml.DecodeOption{yaml.Strict()}
	if parseFormatVersion(text) > FileFormat {
		strict = nil
	} else if refuseAmbiguous {
		if err := checkValues(text, reflect.TypeOf(into)); err != nil {
			return withYAMLPosition(file, text, err)
		}
	}
	dec := yaml.NewDecoder(bytes.NewReader(text), strict...)
	err = dec.Decode(into)
	if err == nil {
		if err = dec.Decode(new(any)); err == nil {
			return fmt.Errorf("%s: the file contains more than one YAML document", file)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return withYAMLPosition(file, text, err)
}

// withYAMLPosition annotates an error from the YAML library with the file name and, if available,
// the line and column.
func withYAMLPosition(file string, text []byte, err error) error {
	if at, ok := errors.AsType[yaml.Error](err); ok && at.GetToken() != nil && at.GetToken().Position != nil {
		p := at.GetToken().Position
		return fmt.Errorf("%s:%d:%d: %s", file, p.Line, p.Column, events.WithLookalike(operation.Unquoted(at.GetMessage()), string(text), p.Line))
	}
	return fmt.Errorf("%s: %w", file, err)
}

// Duration is a [time.Duration] that is written in YAML with a unit, such as 300s, 24h or 30d.
type Duration time.Duration

// UnmarshalYAML parses a duration.
func (d *Duration) UnmarshalYAML(node ast.Node) error {
	v, err := duration.Parse(scalarText(node))
	if err != nil {
		return newValueError(node, "expected a duration: "+err.Error())
	}
	*d = Duration(v)
	return nil
}

// Names is a space-separated list of names. It is a string so that [Config] stays comparable.
type Names string

// All returns the names as a slice.
func (n Names) All() []string { return strings.Fields(string(n)) }

// UnmarshalYAML accepts a list of names or a single name.
func (n *Names) UnmarshalYAML(node ast.Node) error {
	var all []string
	if list, ok := node.(*ast.SequenceNode); ok {
		for _, v := range list.Values {
			all = append(all, scalarText(v))
		}
	} else {
		all = append(all, scalarText(node))
	}
	*n = Names(strings.Join(all, " "))
	return nil
}

// Size is a number of bytes, with an optional KiB, MiB, GiB or TiB suffix.
type Size int64

var sizeUnits = []struct {
	suffix string
	bytes  int64
}{{"KiB", kib}, {"MiB", mib}, {"GiB", gib}, {"TiB", tib}, {"", 1}}

// UnmarshalYAML parses a size.
func (s *Size) UnmarshalYAML(node ast.Node) error {
	text := scalarText(node)
	for _, u := range sizeUnits {
		digits, ok := strings.CutSuffix(text, u.suffix)
		if !ok {
			continue
		}
		n, err := strconv.ParseInt(strings.TrimSpace(digits), 10, 63)
		if err != nil || n > (1<<62)/u.bytes || n < -(1<<62)/u.bytes {
			break
		}
		*s = Size(n * u.bytes)
		return nil
	}
	return newValueError(node, "expected a size such as 65536, 64KiB, 64MiB or 1GiB")
}

func scalarText(node ast.Node) string {
	if s, ok := node.(ast.ScalarNode); ok {
		return fmt.Sprint(s.GetValue())
	}
	return ""
}

func newValueError(node ast.Node, message string) error {
	return &yaml.SyntaxError{Message: message, Token: node.GetToken()}
}
