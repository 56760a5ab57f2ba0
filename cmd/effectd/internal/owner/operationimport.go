package owner

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/importer"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// operationImportCmd writes operation files for the tools of an MCP server, or for the endpoints of
// an OpenAPI document.
type operationImportCmd struct {
	MCPCommand string        `name:"mcp-command" placeholder:"ARGV" help:"Command that starts an MCP server. The command is split into arguments with shell quoting rules, but is not run by a shell."`
	MCPURL     string        `name:"mcp-url" placeholder:"URL" help:"URL of an MCP server."`
	OpenAPI    string        `name:"openapi" placeholder:"FILE" help:"OpenAPI 3 document, in JSON or YAML."`
	Out        string        `required:"" placeholder:"DIR" help:"Directory to write the operation files to. Existing files are never overwritten."`
	Only       []string      `placeholder:"NAME" help:"Import only these tools or endpoints."`
	ReadOnly   []string      `placeholder:"NAME" help:"Mark these tools or endpoints as read-only."`
	ErrorsFail []string      `placeholder:"NAME" help:"Record an error from these MCP tools as the outcome \"failed\" instead of leaving it unknown. Use this only for a tool that changes nothing when it returns an error."`
	Prefix     string        `placeholder:"TEXT" help:"Prefix to add to each operation name."`
	Secret     []string      `placeholder:"NAME" help:"Names of the secrets that the service requires. They are passed as environment variables with --mcp-command, as a bearer token with --mcp-url, and as API credentials with --openapi. For OAuth, one name is a fixed token, and two are the client's ID and secret."`
	BaseURL    string        `name:"base-url" placeholder:"URL" help:"Base URL of the API. Overrides the servers in the OpenAPI document."`
	Timeout    time.Duration `default:"1m" help:"Timeout for listing an MCP server's tools (default: ${default})."`
	secretSource
}

// An ImportReport lists the tools or endpoints that were imported as operation files, and those
// that were skipped.
type ImportReport struct {
	Imported []importedFile `json:"imported"`
	Skipped  []skippedItem  `json:"skipped"`
	Secrets  []string       `json:"secrets,omitempty"`
	Origins  []string       `json:"origins,omitempty"`
	Exposes  []string       `json:"exposes,omitempty"`
}

type importedFile struct {
	Source        string   `json:"source"`
	Operation     string   `json:"operation"`
	File          string   `json:"file"`
	ReadOnly      bool     `json:"read_only,omitzero"`
	LooksReadOnly bool     `json:"suggested_read_only,omitzero"`
	Notes         []string `json:"notes,omitempty"`
}

type skippedItem struct {
	Source string `json:"source"`
	Reason string `json:"reason"`
}

var errFileDiffers = errors.New("already exists with different content; import into another directory, and compare the two files")

// Run implements the command. The exit code is 1 if nothing was imported, if an item listed in
// --only was skipped, or if an output file already exists with different content.
func (c *operationImportCmd) Run(e *cli.Env) error {
	if err := c.check(); err != nil {
		return err
	}
	all, err := c.loadCandidates(e)
	if err != nil {
		return err
	}
	chosen, err := importer.Select(all, c.Only, c.ReadOnly)
	if err == nil {
		err = importer.MarkErrorsFail(all, c.ErrorsFail)
	}
	if err != nil {
		return clierr.Usage(err.Error()+"; nothing was written", "to see all available names, run the import into an empty "+
			"directory without --only, --read-only or --errors-fail")
	}
	if err := atomicfile.MkdirAll(c.Out, 0o700); err != nil {
		return err
	}
	report, failed := ImportReport{Imported: []importedFile{}, Skipped: []skippedItem{}}, false
	for _, candidate := range chosen {
		if err := e.Ctx.Err(); err != nil {
			return err
		}
		path := filepath.Join(c.Out, candidate.Name+".yaml")
		file, err := candidate.File()
		if err == nil {
			if err = writeNewFile(path, file.Text); err != nil && !errors.Is(err, errFileDiffers) {
				return err
			}
		}
		if err != nil {
			failed = failed || len(c.Only) > 0 || errors.Is(err, errFileDiffers)
			report.Skipped = append(report.Skipped, skippedItem{strings.ToValidUTF8(candidate.Source, "\uFFFD"), strings.ToValidUTF8(err.Error(), "\uFFFD")})
			continue
		}
		report.Imported = append(report.Imported, importedFile{candidate.Source, candidate.Name, path, candidate.ReadOnly,
			candidate.LooksReadOnly && !candidate.ReadOnly, file.Notes})
		report.Secrets, report.Origins = appendUnique(report.Secrets, file.Secrets...), appendUnique(report.Origins, file.Origin)
		report.Exposes = appendUnique(report.Exposes, file.Exposes...)
	}
	e.Show(report, func(p *cli.Page) { report.show(p, c.Out) })
	if failed || len(report.Imported) == 0 {
		return cli.ExitRefused
	}
	return nil
}

func (c *operationImportCmd) check() error {
	const help = "effectd operation import --help"
	switch {
	case len(slices.DeleteFunc([]string{c.MCPCommand, c.MCPURL, c.OpenAPI}, func(s string) bool { return s == "" })) != 1:
		return clierr.Usage("specify exactly one of --mcp-command, --mcp-url and --openapi", help)
	case len(c.ErrorsFail) > 0 && c.OpenAPI != "":
		return clierr.Usage("--errors-fail applies only to MCP tools", "add outcome rules for the API's errors to the imported files")
	case c.BaseURL != "" && c.OpenAPI == "":
		return clierr.Usage("--base-url applies only to --openapi", help)
	case c.BaseURL != "" && !strings.HasPrefix(c.BaseURL, "http://") && !strings.HasPrefix(c.BaseURL, "https://"):
		return clierr.Usage("--base-url must start with http:// or https://", help)
	case c.MCPURL != "" && len(c.Secret) > 1:
		return clierr.Usage("--mcp-url accepts only one --secret, which is used as the bearer token", help)
	case c.Prefix != "" && (!events.ValidToken(c.Prefix) || len(c.Prefix) > 32):
		return clierr.Usage("--prefix must be at most 32 characters long and contain only lowercase letters, digits, hyphens "+
			"and underscores", help)
	}
	return nil
}

func (c *operationImportCmd) loadCandidates(e *cli.Env) (all []*importer.Candidate, err error) {
	if c.OpenAPI != "" {
		f, err := os.Open(c.OpenAPI)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		source, err := io.ReadAll(io.LimitReader(f, importer.MaxDocument+1))
		if err == nil {
			all, err = importer.FromOpenAPI(importer.API{BaseURL: c.BaseURL, Secrets: c.Secret}, source, c.Prefix)
		}
		if err != nil {
			return nil, fmt.Errorf("import %s: %w", c.OpenAPI, err)
		}
		return all, nil
	}
	server := importer.Server{URL: c.MCPURL}
	if c.MCPCommand != "" {
		if server, err = importer.ParseCommand(c.MCPCommand); err != nil {
			return nil, clierr.Usage("--mcp-command: "+err.Error(), "effectd operation import --help")
		}
	}
	if place := server.FindCredential(); place != "" {
		return nil, clierr.Usage(place+" seems to hold a credential, which a node would keep in its log permanently; nothing was written",
			"remove it, set the variable NAME in your environment, and pass --secret NAME; for an argument, or a value that is "+
				"no credential, start the server with a script")
	}
	if len(server.Env) > 0 && !e.JSON {
		e.Note("The environment variables in --mcp-command are written to the operation files, which a node stores permanently " +
			"in its log. If a variable contains a credential, delete the files and pass the variable's name with " +
			"--secret instead.")
	}
	server.Secrets = c.Secret
	secrets := operation.Held{}
	for _, name := range c.Secret {
		if secrets[name], err = home.Secret(c.dir(filepath.Join(c.Out, "any.yaml")), name); err != nil {
			return nil, clierr.Hint(fmt.Errorf("cannot read secret %s: %w", name, err), "set the secret as an environment variable, "+
				"or pass --secrets DIR")
		}
	}
	tools, err := importer.Inspect(e.Ctx, server, secrets, c.Timeout)
	if err != nil {
		return nil, clierr.Hint(errors.New(cli.Sanitize(err.Error())), "check the command or URL; note that the server receives only the "+
			"credentials listed with --secret and the environment variables set in the command")
	}
	return importer.FromTools(server, tools, c.Prefix)
}

// writeNewFile creates a file that contains text, and never overwrites an existing file. If the
// file already exists with the same content, writeNewFile does nothing and returns nil.
func writeNewFile(path string, text []byte) error {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return atomicfile.Write(path, text, 0o600)
	} else if err != nil {
		return err
	}
	if old, err := os.ReadFile(path); err != nil || !bytes.Equal(old, text) {
		return fmt.Errorf("%s %w", path, errFileDiffers)
	}
	return nil
}

// appendUnique appends items to list, skipping empty strings and duplicates.
func appendUnique(list []string, items ...string) []string {
	for _, item := range items {
		if item != "" && !slices.Contains(list, item) {
			list = append(list, item)
		}
	}
	return list
}

func (r ImportReport) show(p *cli.Page, dir string) {
	hasWrites, hasHints := false, false
	if len(r.Imported) > 0 {
		p.Row("OPERATION", "FROM", "READ-ONLY")
	}
	for _, f := range r.Imported {
		kind := "no"
		if f.ReadOnly {
			kind = "yes"
		} else if f.LooksReadOnly {
			kind = "no (suggested)"
		}
		hasWrites, hasHints = hasWrites || !f.ReadOnly, hasHints || f.LooksReadOnly
		p.Row(f.Operation, f.Source, kind)
	}
	p.Line("")
	for _, f := range r.Imported {
		for _, note := range f.Notes {
			p.Line("note: " + f.Operation + ": " + note)
		}
	}
	for _, s := range r.Skipped {
		p.Line("skipped " + s.Source + ": " + s.Reason)
	}
	p.Line("Imported " + words.Count(len(r.Imported), "operation", "operations") + " into " + dir + ", and skipped " + words.Number(int64(len(r.Skipped))) + ".")
	if len(r.Origins) > 0 {
		p.Line("Requests go to: " + strings.Join(r.Origins, ", "))
	}
	if len(r.Secrets) > 0 {
		p.Line("The node needs these secrets, either as environment variables or as files in its secrets directory: " + strings.Join(r.Secrets, ", "))
	}
	if len(r.Imported) > 0 {
		p.Line("The payloads are protected. The log keeps, and the policy can read, only the fields that each file lists in \"exposes\".")
	}
	if len(r.Exposes) > 0 {
		p.Line("These path parameters are exposed, so their values stay in the log for good: " + strings.Join(r.Exposes, ", "))
	}
	if hasHints {
		p.Line("Operations marked \"suggested\" are read-only according to the service. Once you have verified this for an operation, set " +
			"\"read_only: true\" and \"cost: {}\" in its file.")
	}
	if hasWrites {
		p.Line("Except for the read-only ones, the imported operations do not declare a cost, an idempotency guarantee or a query. " +
			"To expose them to agents, run effectd mcp with --profile ordinary.")
	}
}
