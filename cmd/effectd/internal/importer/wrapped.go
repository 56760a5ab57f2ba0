package importer

import (
	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/effectd/effectd/dispatcher/mcpcall"
)

// These limits leave room for the input schema in the file of a wrapped tool.
const (
	maxWrappedTextBytes = 8 << 10 // for the description, and for the instructions
	maxDefinitionBytes  = 20 << 10
)

// addWrappedSection makes d the draft of a wrapped tool.
func (s Server) addWrappedSection(d *draft, tool mcpcall.Tool) {
	d.description = truncate(tool.Description, maxWrappedTextBytes)
	d.wrapped = orderedObject{{"server", s.Wrapped}}
	if s.Instructions != "" {
		d.wrapped = append(d.wrapped, member{"instructions", truncate(s.Instructions, maxWrappedTextBytes)})
	}
	if max(len(tool.Description), len(s.Instructions)) > maxWrappedTextBytes {
		d.notes = append(d.notes, "the tool's description or the server's instructions were shortened")
	}
	if definition := selectDefinition(tool.Definition); definition != "" {
		d.wrapped = append(d.wrapped, member{"definition", definition})
	}
}

// selectDefinition returns the members of a tool's definition that agents see, apart from its name
// and description. It leaves out a member that is not valid or does not fit.
func selectDefinition(definition jsontext.Value) string {
	var all map[string]jsontext.Value
	if json.Unmarshal(definition, &all, jsontext.AllowInvalidUTF8(true)) != nil {
		return ""
	}
	selected, size := map[string]jsontext.Value{}, 0
	for _, name := range []string{"title", "annotations", "inputSchema", "outputSchema"} {
		value := all[name]
		if json.Unmarshal(value, new(any)) == nil && value.Compact() == nil && size+len(value) <= maxDefinitionBytes {
			selected[name], size = value, size+len(value)
		}
	}
	text, err := json.Marshal(selected, json.Deterministic(true))
	if err != nil {
		return ""
	}
	return string(text)
}
