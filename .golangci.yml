version: "2"
run:
  # Some test files are compiled only in the system and soak tiers.
  build-tags: [system]
linters:
  default: none
  enable:
    - bodyclose
    - depguard
    - errcheck
    - errorlint
    - forbidigo
    - gochecksumtype
    - govet
    - ineffassign
    - misspell
    - nilerr
    - staticcheck
    - unconvert
    - unused
    - wastedassign
  settings:
    errcheck:
      # These close files that were only read.
      exclude-functions: ["(*os.File).Close", "(*os.Root).Close", "(github.com/cockroachdb/pebble/v2/vfs.File).Close"]
    staticcheck:
      checks: ["all", "-ST1000", "-ST1003", "-ST1016", "-ST1020", "-ST1021", "-ST1022", "-QF1001", "-QF1003", "-QF1008"]
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.(Now|Since|Until)$
          msg: pass the time as an argument; only cmd and embedded read the clock
    depguard:
      rules:
        # The event types and the decision rules perform no I/O.
        pure:
          list-mode: lax
          files: ["**/events/*.go", "**/events/wire/*.go", "**/events/schema/*.go", "**/events/base/duration/*.go", "**/events/base/hint/*.go", "**/aggregate/*.go", "**/aggregate/operation/*.go", "**/aggregate/policy/*.go", "**/aggregate/audit/*.go", "**/aggregate/replay/*.go", "**/aggregate/words/*.go", "**/aggregate/sheet/*.go", "**/aggregate/spelling/*.go", "!$test"]
          deny:
            - {pkg: "context", desc: "this package must be deterministic and free of I/O"}
            - {pkg: "net$", desc: "this package must be deterministic and free of I/O"}
            - {pkg: "net/http", desc: "this package must be deterministic and free of I/O"}
            - {pkg: "os", desc: "this package must be deterministic and free of I/O"}
            - {pkg: "math/rand", desc: "this package must be deterministic and free of I/O"}
            - {pkg: "github.com/nats-io/nats.go", desc: "this package must be deterministic and free of I/O"}
            - {pkg: "github.com/nats-io/nats-server", desc: "this package must be deterministic and free of I/O"}
            - {pkg: "github.com/cockroachdb/pebble", desc: "this package must be deterministic and free of I/O"}
        # events depends on no other package of the module.
        events:
          list-mode: lax
          files: ["**/events/*.go", "**/events/**/*.go", "!$test"]
          deny:
            - {pkg: "github.com/effectd/effectd/aggregate", desc: "events must not import the other packages"}
            - {pkg: "github.com/effectd/effectd/projector", desc: "events must not import the other packages"}
            - {pkg: "github.com/effectd/effectd/dispatcher", desc: "events must not import the other packages"}
            - {pkg: "github.com/effectd/effectd/reconciler", desc: "events must not import the other packages"}
            - {pkg: "github.com/effectd/effectd/embedded", desc: "events must not import the other packages"}
        aggregate:
          list-mode: lax
          files: ["**/aggregate/*.go", "**/aggregate/**/*.go", "!$test"]
          deny:
            - {pkg: "github.com/effectd/effectd/projector", desc: "no role imports another role"}
            - {pkg: "github.com/effectd/effectd/dispatcher", desc: "no role imports another role"}
            - {pkg: "github.com/effectd/effectd/reconciler", desc: "no role imports another role"}
            - {pkg: "github.com/effectd/effectd/embedded", desc: "only cmd imports embedded"}
        # Projection, replay and verification cannot reach an adapter or the writer.
        projector:
          list-mode: lax
          files: ["**/projector/*.go", "**/projector/**/*.go", "!$test"]
          deny:
            - {pkg: "github.com/effectd/effectd/aggregate/ledger", desc: "no role imports another role"}
            - {pkg: "github.com/effectd/effectd/dispatcher", desc: "no role imports another role"}
            - {pkg: "github.com/effectd/effectd/reconciler", desc: "no role imports another role"}
            - {pkg: "github.com/effectd/effectd/embedded", desc: "only cmd imports embedded"}
        dispatcher:
          list-mode: lax
          files: ["**/dispatcher/*.go", "**/dispatcher/**/*.go", "!$test"]
          deny:
            - {pkg: "github.com/effectd/effectd/projector", desc: "no role imports another role"}
            - {pkg: "github.com/effectd/effectd/reconciler", desc: "no role imports another role"}
            - {pkg: "github.com/effectd/effectd/embedded", desc: "only cmd imports embedded"}
        reconciler:
          list-mode: lax
          files: ["**/reconciler/*.go", "**/reconciler/**/*.go", "!$test"]
          deny:
            - {pkg: "github.com/effectd/effectd/projector", desc: "no role imports another role"}
            - {pkg: "github.com/effectd/effectd/dispatcher", desc: "no role imports another role"}
            - {pkg: "github.com/effectd/effectd/embedded", desc: "only cmd imports embedded"}
        # Only root imports the families of commands, so they cannot depend on each other.
        families:
          list-mode: lax
          files: ["**/cmd/effectd/internal/**/*.go", "!**/cmd/effectd/internal/root/*.go", "!**/cmd/effectd/internal/e2e/*.go"]
          deny:
            - {pkg: "github.com/effectd/effectd/cmd/effectd/internal/agent$", desc: "only root imports a family; move shared code to cli or view"}
            - {pkg: "github.com/effectd/effectd/cmd/effectd/internal/auditor$", desc: "only root imports a family; move shared code to cli or view"}
            - {pkg: "github.com/effectd/effectd/cmd/effectd/internal/effects$", desc: "only root imports a family; move shared code to cli or view"}
            - {pkg: "github.com/effectd/effectd/cmd/effectd/internal/lab$", desc: "only root imports a family; move shared code to cli or view"}
            - {pkg: "github.com/effectd/effectd/cmd/effectd/internal/node$", desc: "only root imports a family; move shared code to cli or view"}
            - {pkg: "github.com/effectd/effectd/cmd/effectd/internal/owner$", desc: "only root imports a family; move shared code to cli or view"}
            - {pkg: "github.com/effectd/effectd/cmd/effectd/internal/tasks$", desc: "only root imports a family; move shared code to cli or view"}
  exclusions:
    rules:
      - path: (^|/)(cmd|embedded|testkit/(alerttest|certtest|queueload|s3test))/|_test\.go$
        linters: [forbidigo]
        text: read the clock
      - path: _test\.go$|embedded/internal/testnode/
        linters: [errcheck, bodyclose, gochecksumtype]
      # S2 is deprecated for new data, but the projection's records are stored in it.
      - linters: [staticcheck]
        text: S2 is superseded
      # httpcall reads each response from a dedicated connection, and closes the connection instead.
      - path: dispatcher/httpcall/
        linters: [bodyclose]
formatters:
  enable: [gofmt]
