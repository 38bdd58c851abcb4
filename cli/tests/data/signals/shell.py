"""Runs a job on a terminal as an interactive shell does, and prints what happens to it.

    shell.py signal SIGNAL TARGET KIND WRAPPER...
    shell.py suspend WRAPPER...
    shell.py type SIGNAL PROMPT COMMAND...
"""
import fcntl, os, resource, signal, sys, termios

KEYS = {"INT": b"\x03", "QUIT": b"\x1c", "TSTP": b"\x1a"}
IGNORED = [signal.SIGHUP, signal.SIGTTOU]
RESET = IGNORED + [signal.SIGINT, signal.SIGQUIT, signal.SIGTSTP, signal.SIGTTIN, signal.SIGPIPE]


class Job:
    """Its descriptor 9 leads to `reports`. If it leads the session, no shell is in between, as under ssh."""

    def __init__(self, command, leads_session=False):
        self.keyboard, self.terminal = os.openpty()
        if not leads_session:
            self.take_terminal()
        for number in IGNORED:
            signal.signal(number, signal.SIG_IGN)
        reader, writer = os.pipe()
        self.id = os.fork()
        if self.id == 0:
            if leads_session:
                self.take_terminal()
            else:
                os.setpgid(0, 0)
                os.tcsetpgrp(self.terminal, os.getpid())
            for number in RESET:
                signal.signal(number, signal.SIG_DFL)
            resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
            for descriptor in [0, 1, 2]:
                os.dup2(self.terminal, descriptor)
            os.dup2(writer, 9)
            os.execvp(command[0], command)
        os.close(writer)
        self.reports = open(reader)

    def take_terminal(self):
        os.setsid()
        fcntl.ioctl(self.terminal, termios.TIOCSCTTY, 0)

    def send(self, name, target):
        if target == "terminal" and name == "HUP":
            os.close(self.keyboard)
        elif target == "terminal":
            os.write(self.keyboard, KEYS[name])
        else:
            os.kill(-self.id if target == "group" else self.id, signal.Signals["SIG" + name])

    def wait(self):
        status = os.waitpid(self.id, os.WUNTRACED)[1]
        if os.WIFEXITED(status):
            return str(os.WEXITSTATUS(status))
        number = os.WSTOPSIG(status) if os.WIFSTOPPED(status) else os.WTERMSIG(status)
        return signal.Signals(number).name[3:]

    def wait_for_output(self, text):
        output = b""
        while text.encode() not in output:
            output += os.read(self.keyboard, 4096)


def run_signal(name, target, kind, *wrapper):
    """Prints how the wrapper has ended, and then what the worker has reported."""
    # `mosaik lock` passes signals on in order, so this one shows that no duplicate is on its way.
    last = "SIGINT" if name == "QUIT" else "SIGQUIT"
    path = os.path.join(os.path.dirname(__file__), "worker.py")
    mode = {"plain": "default", "background": "default", "own-group": "own-group"}.get(kind, "catch")
    script = {
        "script": f'trap "" {last}; "$@"; exit 8',
        "background": f'trap "exit 9" {name}; "$@" & wait',
    }.get(kind, 'exec "$@"')
    command = [*wrapper, "bash", "-c", script, "bash", sys.executable, "-SI", path, mode, last]
    job = Job(command, leads_session=(name, target) == ("HUP", "terminal"))
    worker = int(job.reports.readline())
    job.send(name, target)
    reports = []
    is_flock = wrapper[0] == "flock"
    if not is_flock and mode != "default":
        reports.append(job.reports.readline().strip())
        os.kill(job.id, signal.Signals[last])
    ending = job.wait()
    try:
        os.kill(worker, signal.Signals[last])
        assert is_flock, "the worker has outlived the lock"
    except ProcessLookupError:
        pass
    print(ending + ":", *(reports + job.reports.read().split() or ["dies"]))


def run_suspend(*wrapper):
    """Ctrl-Z, `bg`, in which a read from the terminal stops the job again, and `fg`."""
    job = Job([*wrapper, "sh", "-c", 'echo >&9; read line; echo "$line" >&9; exit 5'])
    job.reports.readline()
    job.send("TSTP", "terminal")
    print(job.wait())
    os.tcsetpgrp(job.terminal, os.getpid())
    os.killpg(job.id, signal.SIGCONT)
    print(job.wait())
    os.tcsetpgrp(job.terminal, job.id)
    os.killpg(job.id, signal.SIGCONT)
    os.write(job.keyboard, b"typed\n")
    print(job.reports.readline().strip())
    print(job.wait())


def run_type(name, prompt, *command):
    """Causes a signal at the terminal once the prompt has appeared, and prints how the job has ended."""
    job = Job(command, leads_session=name == "HUP")
    job.wait_for_output(prompt)
    job.send(name, "terminal")
    if name != "HUP" and os.fork() == 0:
        # A full terminal would block the job.
        os.close(job.terminal)
        try:
            while os.read(job.keyboard, 4096):
                pass
        finally:
            os._exit(0)
    print(job.wait())


{"signal": run_signal, "suspend": run_suspend, "type": run_type}[sys.argv[1]](*sys.argv[2:])
