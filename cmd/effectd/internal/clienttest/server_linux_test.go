//go:build system || soak

package clienttest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"
)

const (
	serverName    = "notes"
	toolName      = "append_note"
	serverCommand = "serve-notes"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == serverCommand {
		serveNotes(os.Args[2])
		return
	}
	m.Run()
}

type note struct {
	Text string `json:"text"`
}

// serveNotes is an MCP server whose tool appends a line to the file "notes". It then withholds the
// result for as long as the test has locked that file.
func serveNotes(dir string) {
	s := mcp.NewServer(&mcp.Implementation{Name: serverName, Version: "1"}, nil)
	mcp.AddTool(s, &mcp.Tool{Name: toolName, Description: "Appends a note."}, func(_ context.Context, _ *mcp.CallToolRequest, n note) (*mcp.CallToolResult, any, error) {
		f, err := os.OpenFile(filepath.Join(dir, "notes"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			return nil, nil, err
		}
		defer f.Close()
		fmt.Fprintln(f, n.Text)
		return &mcp.CallToolResult{Content: []mcp.Content{&mcp.TextContent{Text: "Appended " + n.Text}}}, nil, syscall.Flock(int(f.Fd()), syscall.LOCK_SH)
	})
	s.Run(context.Background(), &mcp.StdioTransport{})
}
