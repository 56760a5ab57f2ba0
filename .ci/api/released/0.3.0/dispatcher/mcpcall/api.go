package mcpcall

import (
	events "github.com/effectd/effectd/events"
	jsontext "github.com/go-json-experiment/json/jsontext"
)

type Tool struct {
	Name        string         `json:"name"`
	Description string         `json:"description"`
	InputSchema jsontext.Value `json:"inputSchema"`
	Annotations struct {
		ReadOnlyHint any "json:\"readOnlyHint\""
	} `json:"annotations"`
}

func (Tool) SchemaSHA256() events.Digest { panic(0) }
