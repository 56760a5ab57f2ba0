package local

import (
	"bytes"
	"encoding/json/v2"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// A toolList is the content of a file in [Node.toolDir].
type toolList struct {
	Server string   `json:"server"`
	Tools  []string `json:"tools"`
}

// toolDir has a file for each guarded server, with the tools that the server has last listed.
func (n Node) toolDir() string { return filepath.Join(n.Dir, "guarded-tools") }

// RecordTools implements guard.ToolRecord.
func (l *Ledger) RecordTools(tools []string) error {
	// A server's name may have slashes, or differ from another only in case.
	file := filepath.Join(l.toolDir(), string(events.DigestBytes([]byte(l.Name)))+".json")
	text, err := json.Marshal(toolList{l.Name, tools})
	if old, readErr := os.ReadFile(file); err == nil && readErr == nil && bytes.Equal(old, text) {
		return nil
	}
	if err == nil {
		err = atomicfile.MkdirAll(l.toolDir(), 0o700)
	}
	if err == nil {
		err = atomicfile.Write(file, text, 0o600)
	}
	if err == nil {
		return nil
	}
	// The old list may have a tool that is gone.
	if removal := os.Remove(file); !errors.Is(removal, os.ErrNotExist) {
		err = errors.Join(err, removal)
	}
	return err
}

// OtherTools implements guard.ToolRecord.
func (l *Ledger) OtherTools() map[string][]string {
	all := l.RecordedTools()
	delete(all, l.Name)
	return all
}

// RecordedTools returns the tools that guarded servers have last listed, by server. It needs no running node.
func (n Node) RecordedTools() map[string][]string {
	all := map[string][]string{}
	files, _ := os.ReadDir(n.toolDir()) // a list that is missing only causes a prompt
	for _, f := range files {
		var list toolList
		text, err := os.ReadFile(filepath.Join(n.toolDir(), f.Name()))
		if err == nil && strings.HasSuffix(f.Name(), ".json") && json.Unmarshal(text, &list) == nil {
			all[list.Server] = list.Tools
		}
	}
	return all
}
