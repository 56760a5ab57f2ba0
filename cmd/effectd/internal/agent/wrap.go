package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/cmd/effectd/internal/wrap"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/base/hint"
)

// RefuseWrap returns an error with the commands that lead to guard, if the arguments are those of
// `effectd wrap` or of a wrapped entry. Otherwise it returns nil.
func RefuseWrap(ctx context.Context, e *cli.Env, args []string) error {
	args = slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return arg == "--json" })
	data, entry := findFlagValue(args, "--data"), findFlagValue(args, "--entry")
	switch {
	case len(args) == 0:
	case args[0] == "mcp" && cmp.Or(entry, findFlagValue(args, "--server")) != "":
		return refuseClient(ctx, e, newWrapRemovedError(findEntryFile(e, entry, data), data))
	case args[0] == "wrap":
		for _, arg := range args[1:] {
			if file, err := clientconfig.ReadFound(e.ResolvePath(arg)); err == nil {
				return newWrapRemovedError(arg, cmp.Or(data, wrap.DataDir(file)))
			}
		}
		return newWrapRemovedError("", data)
	}
	return nil
}

func findFlagValue(args []string, flag string) string {
	for i, arg := range args {
		if value, ok := strings.CutPrefix(arg, flag+"="); ok {
			return value
		} else if i > 0 && args[i-1] == flag {
			return arg
		}
	}
	return ""
}

// newWrapRemovedError returns the way from wrap to guard. The file and the data directory may be empty.
func newWrapRemovedError(file, data string) error {
	return errors.New("wrap was removed, because its limits could let a step run twice or in the wrong place. To move to guard, run:\n" +
		"effectd unwrap " + formatFileAndData(file, data) + "\n" + formatGuardCommand(file, data))
}

func formatGuardCommand(file, data string) string {
	return "effectd guard " + formatFileAndData(file, data) + " --write"
}

func formatFileAndData(file, data string) string {
	text := hint.Quote(cmp.Or(file, "FILE"))
	if data != "" {
		text += " --data " + hint.Quote(data)
	}
	return text
}

// handshakeTimeout is how long a wrapped entry waits for a client to which it can report its failure.
const handshakeTimeout = 3 * time.Second

// refuseClient prints an error, and also answers an MCP client's handshake with it, because many
// clients do not show a server's standard error.
func refuseClient(ctx context.Context, e *cli.Env, err error) error {
	e.ReportError(err)
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		in, out := json.NewDecoder(e.In), json.NewEncoder(e.Out)
		for {
			var request struct {
				ID     json.RawMessage `json:"id"`
				Method string          `json:"method"`
			}
			if in.Decode(&request) != nil {
				return
			}
			reply := map[string]any{"jsonrpc": "2.0", "id": request.ID, "error": jsonrpc.Error{Code: jsonrpc.CodeInternalError, Message: "effectd: " + err.Error()}}
			if request.ID == nil { // a notification
				continue
			}
			if out.Encode(reply) != nil || request.Method == "initialize" {
				return
			}
		}
	}()
	select {
	case <-answered:
	case <-time.After(handshakeTimeout):
	case <-ctx.Done():
	}
	return cli.ExitRefused
}

// findEntryFile returns the file that has the entry, or "". The files around the working directory
// come first, because the ledger does not know about a copy.
func findEntryFile(e *cli.Env, id, data string) string {
	var paths []string
	if dir, err := filepath.Abs(e.ResolvePath(".")); err == nil {
		paths = clientconfig.Find(dir, e.Getenv)
	}
	if h, err := home.Open(data, ""); err == nil {
		records, _ := wrap.ReadRecords(h) // unwrap reports the error
		paths = append(paths, records.FilesInUse()...)
	}
	return wrap.FindFile(id, paths)
}
