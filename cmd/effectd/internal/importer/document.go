package importer

import (
	"bytes"
	"encoding/json/v2"
	"errors"
	"fmt"

	"go.yaml.in/yaml/v3"
)

// MaxDocument is the size limit of an OpenAPI document, in bytes.
const MaxDocument = 64 << 20

// parseDocument decodes a JSON or YAML document. All aliases of a YAML anchor share one decoded
// value.
func parseDocument(source []byte) (any, error) {
	if len(source) > MaxDocument {
		return nil, fmt.Errorf("the document is larger than %d MiB", MaxDocument>>20)
	}
	source = bytes.TrimPrefix(source, []byte("\uFEFF"))
	if bytes.HasPrefix(bytes.TrimSpace(source), []byte(`{`)) {
		var v any
		if err := json.Unmarshal(source, &v); err != nil {
			return nil, fmt.Errorf("the document is not valid JSON: %w", err)
		}
		return v, nil
	}
	var root yaml.Node
	if err := yaml.Unmarshal(source, &root); err != nil {
		return nil, fmt.Errorf("the document is not valid YAML: %w", err)
	}
	d := yamlDecoder{anchors: map[*yaml.Node]any{}, mergeBudget: len(source)}
	v := d.decodeValue(&root)
	return v, d.err
}

// A yamlDecoder converts YAML nodes to JSON values. It takes linear time even if aliases are deeply
// nested.
type yamlDecoder struct {
	anchors     map[*yaml.Node]any
	mergeBudget int // the number of keys that can still be copied by YAML merges (`<<`)
	err         error
}

func (d *yamlDecoder) decodeValue(n *yaml.Node) (v any) {
	switch n.Kind {
	case yaml.DocumentNode:
		return d.decodeValue(n.Content[0])
	case yaml.AliasNode:
		v, ok := d.anchors[n.Alias]
		if !ok {
			d.err = fmt.Errorf("line %d: a YAML alias is nested inside the anchor that it refers to; use $ref for recursive schemas", n.Line)
		}
		return v
	case yaml.SequenceNode:
		items := make([]any, len(n.Content))
		for i, item := range n.Content {
			items[i] = d.decodeValue(item)
		}
		v = items
	case yaml.MappingNode:
		v = d.decodeObject(n)
	case yaml.ScalarNode:
		v = decodeYAMLScalar(n)
	}
	if n.Anchor != "" {
		d.anchors[n] = v
	}
	return v
}

func (d *yamlDecoder) decodeObject(n *yaml.Node) object {
	out := object{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], d.decodeValue(n.Content[i+1])
		if key.ShortTag() != "!!merge" {
			out[key.Value] = value
			continue
		}
		sources, isList := value.([]any)
		if !isList {
			sources = []any{value}
		}
		for _, source := range sources {
			members, _ := source.(object)
			d.mergeBudget -= 1 + len(members)
			if d.mergeBudget < 0 {
				d.err = errors.New("the document's YAML merge keys expand to too many fields")
				return out
			}
			for name, member := range members {
				if _, ok := out[name]; !ok {
					out[name] = member
				}
			}
		}
	}
	return out
}

func decodeYAMLScalar(n *yaml.Node) any {
	var number float64
	var truth bool
	switch tag := n.ShortTag(); {
	case tag == "!!null":
		return nil
	case tag == "!!bool" && n.Decode(&truth) == nil:
		return truth
	case (tag == "!!int" || tag == "!!float") && n.Decode(&number) == nil:
		return number
	}
	return n.Value
}
