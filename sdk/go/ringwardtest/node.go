package ringwardtest

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	startTimeout = 2 * time.Minute
	maxLogLines  = 200
)

// The empty configuration file hides the developer's config/config.yaml. An empty working directory would do that too,
// but a test process that is killed could not remove it.
var serveArguments = []string{
	"serve", "--server-stop-with-stdin", "--config=" + os.DevNull, "--database-engine=memory", "--server-host=127.0.0.1",
	"--grpc-port=0", "--http-enabled=false", "--service-watch-enabled", "--server-rate-limit=0", "--log-level=error",
}

// packageFolder is read before a test can change the directory, so that a relative program has one meaning.
var packageFolder, _ = os.Getwd()

var nodes sync.Map // *node, by its program

// node is a server process. It is never stopped: it exits when its standard input ends, a pipe that the operating
// system closes with the test process. A failed start is not repeated, since each test would wait for it.
type node struct {
	program string
	once    sync.Once

	mu          sync.Mutex
	grpcAddress string
	log         []string // the last lines
	err         error    // why the node does not serve
}

func sharedNode(program string) *node {
	shared, _ := nodes.LoadOrStore(program, &node{program: program})
	return shared.(*node)
}

// address starts the node on the first call, and waits until it serves.
func (n *node) address() (string, error) {
	n.once.Do(func() { n.fail(n.start()) })
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.err != nil && len(n.log) > 0 {
		return "", fmt.Errorf("%w; its log:\n%s", n.err, strings.Join(n.log, "\n"))
	}
	return n.grpcAddress, n.err
}

// start returns when the node serves, has exited, or has taken too long.
func (n *node) start() error {
	command := exec.Command(n.program, serveArguments...)
	command.Dir = packageFolder
	command.Env = slices.DeleteFunc(command.Environ(), isSetting)
	// The command holds the pipe, and follow holds the command. Otherwise the garbage collector would close the pipe.
	stdin, err := command.StdinPipe()
	if err != nil {
		return err
	}
	// The node must not inherit this process's output: go test would wait for it.
	output, err := command.StdoutPipe()
	if err != nil {
		return err
	}
	command.Stderr = command.Stdout

	err = command.Start()
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w; install the Ringward server and put the command ringward on PATH, "+
			"or set Config.Program or Config.Address, or set %s to a running node's gRPC address", err, addressVariable)
	}
	if err != nil {
		return fmt.Errorf("cannot run %s: %w", n.program, err)
	}
	settled := make(chan struct{})
	go n.follow(command, output, sync.OnceFunc(func() { close(settled) }))
	select {
	case <-settled:
		return nil
	case <-time.After(startTimeout):
		n.fail(fmt.Errorf("%s did not start within %v", n.program, startTimeout))
		stdin.Close() // ends the node even if the program is only a script around it
		return command.Process.Kill()
	}
}

// follow reads the node's output until it exits; a full pipe would block it. It calls settle once the node serves or
// has failed.
func (n *node) follow(command *exec.Cmd, output io.Reader, settle func()) {
	defer settle()
	for lines := bufio.NewReader(output); ; {
		line, err := lines.ReadString('\n')
		if n.record(line) {
			settle()
		}
		if err != nil {
			break
		}
	}
	command.Wait() // its error only repeats the process's state
	n.fail(n.exitError(command.ProcessState))
}

// record adds a line to the log, and reports whether the node serves.
func (n *node) record(line string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if line = strings.TrimRight(line, "\r\n"); line != "" {
		n.log = append(n.log, line)
		n.log = n.log[max(0, len(n.log)-maxLogLines):]
	}
	if rest, ok := strings.CutPrefix(line, "  gRPC "); ok && n.grpcAddress == "" {
		n.grpcAddress, _, _ = strings.Cut(strings.TrimSpace(rest), " ")
	}
	return n.grpcAddress != ""
}

func (n *node) exitError(state *os.ProcessState) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.grpcAddress != "" {
		return fmt.Errorf("%s has exited during the tests (%v)", n.program, state)
	}
	return fmt.Errorf("%s did not start (%v)", n.program, state)
}

// fail keeps the first error, which is the cause of any later one.
func (n *node) fail(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.err == nil {
		n.err = err
	}
}

// isSetting reports whether an environment variable, as NAME=value, would configure the node.
func isSetting(variable string) bool {
	name, _, _ := strings.Cut(strings.ToUpper(variable), "=") // Windows ignores the case
	if name == "RINGWARD_SERVICE_SCHEMA_MAX_SIZE" {
		return false // the application's schema may need it
	}
	return strings.HasPrefix(name, "RINGWARD_") || strings.HasPrefix(name, "PERMIFY_")
}
