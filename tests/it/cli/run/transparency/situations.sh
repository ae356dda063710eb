# Situations in which people start commands. Each function is one; what it prints must be the same whether $RUN is empty or
# starts the command under `sluice`. `transparency.rs` compares the two, each in an empty folder. By hand:
#   RUN='' bash situations.sh exit_code
#   RUN='sluice run --slots gpu --' bash situations.sh exit_code

SITUATIONS=${BASH_SOURCE[0]}
export FOLDER=${SITUATIONS%/*}
listen="python3 $FOLDER/listener.py"
soon() { for _ in $(seq 600); do eval "$1" && return; sleep 0.05; done; echo "never: $1"; return 1; }
# The processes below one, the lowest first.
tree() { for child in $(pgrep -P "$1"); do tree "$child"; done; echo "$1"; }
# What a program sees that starts others: 7, or -15 after a TERM.
seen() { python3 -c 'import subprocess, sys; print(subprocess.run(sys.argv[1:]).returncode)' "$@"; }
# Makes the next `timeout` expire once its command has created the file `ready`.
expire_when_ready() { { soon 'rm ready 2>/dev/null' && pkill -ALRM -P $$ -x timeout; } & }

terminal() { python3 "$FOLDER/terminal.py"; }

# The situations.
exit_code() { $RUN sh -c 'exit 7'; echo $?; seen $RUN sh -c 'exit 7'; }
ended_by_a_signal() {
  for signal in HUP INT KILL TERM SEGV PIPE; do seen $RUN sh -c "ulimit -c 0; kill -$signal \$\$"; done
  $RUN sh -c 'kill $$'; echo $?
}
not_found() { $RUN ./nowhere 2>/dev/null; echo $?; $RUN /etc/passwd 2>/dev/null; echo $?; }
script_without_a_shell() { echo 'echo ran "$@"' >script; chmod +x script; $RUN ./script a 'b c'; echo $?; }
arguments() { $RUN printf '[%s]' '' 'a b' $'a\nb' '*' --help -- '$HOME'; }
input_and_output() {
  printf 'a\nb\n' | $RUN cat | tr a-z A-Z
  $RUN cat <<<'a here-document'
  $RUN sh -c 'echo out; echo err >&2' 2>&1 >/dev/null
  # A file that is written by several goes on where the last one stopped.
  { echo first; $RUN echo second; echo third; } >file; cat file
  { read -r line; $RUN cat; } < <(printf '1\n2\n3\n')
}
files_that_are_open() { exec 7<&0 8>&1 9>log; $RUN sh -c 'ls /proc/$$/fd' | tr '\n' ' '; }
surroundings() {
  ulimit -n 777; umask 027; trap '' HUP USR1
  $RUN sh -c 'ulimit -n; umask; nice; pwd' | sed "s|$PWD|here|"
  # Some ways to start a program ignore signal 32, or 32 and 33, which belong to the C library.
  $RUN grep -E "Sig(Blk|Ign)|NoNewPrivs|Seccomp:" /proc/self/status | sed "s/\t0000000[01][08]/\t000000000/"
  $RUN python3 -c 'import os, sys; print(os.getpgrp() == int(sys.argv[1]), os.getsid(0) == int(sys.argv[2]))' \
    $(ps -o pgid=,sid= -p $$)
}
output_that_is_closed_early() {
  # The reader sees the end when the command closes its output, not when it ends.
  $RUN sh -c 'echo ready; exec >&- 2>&-; until [ -e read ]; do sleep 0.05; done' | { cat; touch read; }
}
file_that_is_closed_early() {
  # The same for another open file, such as a local lock or a pipe to a log.
  $RUN sh -c 'echo ready >&7; exec 7>&-; until [ -e read ]; do sleep 0.05; done; exit 3' 7>&1 >/dev/null | { cat; touch read; }
  echo "${PIPESTATUS[*]}"
}
a_reader_that_ends() { $RUN yes | head -1; echo "${PIPESTATUS[*]}"; $RUN seq 100000 | head -2; }
a_pager() { $RUN seq 50000 | LESS= less | tail -1; }
make_with_jobs() {
  printf 'all: a b\na b:\n\t+@$(RUN) $(MAKE) -s -f sub $@\n' >Makefile; printf 'a b:\n\t@echo made $@\n' >sub
  make -s -j4 RUN="$RUN" 2>&1 | sort
  printf 'all:\n\t@$(RUN) false\n' >Makefile; make -s RUN="$RUN" >/dev/null 2>&1; echo $?
}
with_xargs() {
  seq 6 | xargs -P 3 -n 1 $RUN echo | sort
  echo 1 | xargs $RUN sh -c 'exit 3'; echo $?; echo 1 | xargs $RUN sh -c 'kill $$' 2>/dev/null; echo $?
}
with_timeout() {
  expire_when_ready; timeout 80 $RUN sh -c ': >ready; exec sleep 60'; echo $?
  expire_when_ready
  timeout -s INT --preserve-status 80 $RUN sh -c 'trap "exit 5" INT; : >ready; while :; do sleep 0.05; done'; echo $?
}
with_timeout_in_the_foreground() {
  expire_when_ready
  timeout --foreground 80 $RUN sh -c 'trap "echo told; exit 5" TERM; : >ready; while :; do sleep 0.05; done'; echo $?
}
with_timeout_that_kills() {
  expire_when_ready
  timeout -k 1 80 $RUN sh -c 'trap "" TERM; echo $$ >pid; : >ready; while :; do sleep 0.05; done'; echo $?
  soon '! kill -0 $(cat pid) 2>/dev/null'; echo gone
}
with_nohup_and_time() {
  nohup $RUN sh -c 'kill -HUP $$; echo alive' 2>/dev/null; TIMEFORMAT=timed; time $RUN true
  env -i PATH="$PATH" KUBECONFIG="$KUBECONFIG" nice -n 3 $RUN nice
}
in_the_background() { $RUN sh -c 'cat; exit 4' & wait $!; echo $?; $RUN sleep 60 & kill $!; wait $!; echo $?; }
with_jobs_of_a_script() { set -m; $RUN sleep 60 & kill -INT %1; wait %1; echo $?; $RUN sh -c 'sleep 0.5; exit 6' & fg >/dev/null; echo $?; }
signal_to_one() {
  for signal in HUP INT TERM USR1 WINCH; do
    rm -f up; $RUN $listen & soon '[ -s up ]'; kill -$signal $!; wait
  done
}
two_signals_to_one() { $RUN $listen & soon '[ -s up ]'; kill -USR1 $!; sleep 0.1; kill -USR2 $!; wait; }
signal_to_the_group() {
  setsid -w bash -c 'trap : TERM; $RUN $0 & until [ -s up ]; do sleep 0.05; done; kill -TERM 0; wait; wait' "$listen"
}
signal_to_every_process() {
  for order in cat tac; do
    rm -f up; $RUN $listen & soon '[ -s up ]'; for pid in $(tree $! | $order); do kill -TERM "$pid"; done; wait
  done
}
signal_to_a_service() {
  # As systemd does it: no terminal, a session of its own, first the main process, then all others.
  setsid -f sh -c 'echo $$ >main; exec "$@" >log 2>&1 </dev/null' - $RUN $listen
  soon '[ -s up ]'; main=$(cat main); all=$(tree "$main"); kill -TERM "$main"
  for pid in $all; do [ "$pid" = "$main" ] || kill -TERM "$pid"; done
  soon 'grep heard log'
}
trap_of_a_script() {
  cat >script <<'END'
trap 'echo cleaning up; kill $child; wait $child; echo "child: $?"; exit 9' TERM
sleep 60 & child=$!; touch up; wait $child
END
  $RUN bash script & soon '[ -e up ]'; kill $!; wait $!; echo $?
}
left_behind() {
  $RUN sh -c 'nohup sleep 60 >/dev/null 2>&1 & echo $! >left; setsid -f sh -c "echo \$\$ >daemon; exec sleep 60" >/dev/null 2>&1; exit 3'; echo $?
  soon '[ -s daemon ]'; sleep 0.3; for pid in $(cat left daemon); do kill "$pid" && echo "still there"; done
}
still_writing() {
  cat >script <<'END'
exec > >(while IFS= read -r line; do echo "- $line"; done | tee log >/dev/null) 2>&1
for i in $(seq 500); do echo "step $i"; done
echo deployed
END
  $RUN bash script; soon 'grep -q deployed log 2>/dev/null'; wc -l <log
}
caller_that_ignores_its_children() {
  # Some daemons ignore CHLD, and what they start inherits that.
  python3 - $RUN sh -c 'sleep 0.1; exit 7' <<'END'
import os, signal, sys
signal.signal(signal.SIGCHLD, signal.SIG_IGN)
os.execvp(sys.argv[1], sys.argv[1:])
END
  echo $?
}
first_process() {
  box="unshare --pid --fork --mount-proc --kill-child"; [ "$(id -u)" = 0 ] || box="$box --user --map-root-user"
  timeout 30 $box $RUN sh -c '(sleep 0.2 &); (setsid sleep 0.3 &); sleep 1; exit 5'; echo $?
  $box $RUN $listen & soon '[ -s up ]'; kill -TERM $(pgrep -P $!); wait
}
reaped_by_nobody() {
  python3 - $RUN sh -c '(sleep 0.2 &); sleep 1; exit 7' <<'END'
import ctypes, subprocess, sys
ctypes.CDLL(None).prctl(36, 1, 0, 0, 0)  # PR_SET_CHILD_SUBREAPER: it gets orphans, and buries none
print(subprocess.run(sys.argv[1:], stdin=subprocess.DEVNULL, timeout=25).returncode)
END
}

# On a terminal. Lines: `see TEXT` waits until it is shown, `type TEXT` types it. Lines that begin with `=` are printed.
keys_that_interrupt() {
  terminal <<'END'
type $RUN sh -c 'echo =$((1+1))up; exec sleep 60'\n
see =2up
type \x03
type echo "=code $?"\n
see =code 1
type $RUN sh -c 'ulimit -c 0; echo =$((1+2))up; exec sleep 60'\n
see =3up
type \x1c
type echo "=code $?"\n
see =code 1
type bash -c '$RUN sh -c "echo =\$((1+3))up; exec sleep 60"; echo =went on'; echo "=script $?"\n
see =4up
type \x03
type echo "=code $?"\n
see =code 1
END
}
key_that_is_heard() {
  terminal <<'END'
type $RUN python3 $FOLDER/listener.py & while [ ! -s up ]; do sleep 0.05; done; fg\n
see listener.py
see listener.py
type \x03
see =heard
END
}
key_in_a_pipe() {
  terminal <<'END'
type $RUN sh -c 'trap "sleep 0.3; exit 3" INT; echo =$((1+1))up; while :; do sleep 0.05; done' | cat\n
see =2up
type \x03
type echo "=$((1+1))codes ${PIPESTATUS[*]}"\n
see =2codes
type $RUN seq -f 'line %g.' 5000 | less\n
see line 20.
type G
see line 5000.
type \x03
type q
type echo "=$((1+1))codes ${PIPESTATUS[*]}"\n
see =2codes
END
}
keys_that_stop() {
  terminal <<'END'
type $RUN sh -c 'echo =$((1+1))up; read line; echo "=read $line"; exit 6'\n
see =2up
type \x1a
see Stopped
type echo "=code $?"\n
see =code 1
type jobs -s | grep -c Stopped | sed s/^/=stopped:/\n
see =stopped:1
type fg\n
see sh -c
type hello\n
see =read hello
type echo "=code $?"\n
see =code 6
END
}
background_that_reads() {
  terminal <<'END'
type $RUN sh -c 'read line; echo "=read $line"; exit 8' &\n
see [1]
type until jobs -s | grep S[t]opped; do sleep 0.1; done\n
see Stopped
type fg\n
see sh -c
type hello\n
see =read hello
type echo "=code $?"\n
see =code 8
END
}
# It starts nothing while it waits. Otherwise a Ctrl-Z can stop a child before that has begun, and dash waits for it.
go_on_in_the_background() {
  mkfifo go
  terminal <<'END'
type $RUN sh -c 'echo =$((1+1))up; read line <go; exit 3'\n
see =2up
type \x1a
see Stopped
type bg; (sleep 1; echo >go) & wait %1; echo "=code $?"\n
see =code 3
END
}
shell_in_a_shell() {
  terminal <<'END'
type $RUN bash --norc --noprofile -i\n
type PS1='in''ner '\n
see inner
type sleep 60\n
type \x1a
see Stopped
type kill %1; wait -f %1; echo =$((1+1))in\n
see =2in
type suspend\n
see Stopped
type echo =$((1+2))out; fg\n
see =3out
type echo =$((1+3))in; exit 5\n
see =4in
type echo "=code $?"\n
see =code 5
END
}
full_screen() {
  terminal <<'END'
type seq -f 'line %g.' 500 >lines; $RUN less lines\n
see line 20.
type G
see line 500.
type \x1a
see Stopped
type stty -a | grep -c ' icanon' | sed s/^/=sane:/\n
see =sane:1
type fg\n
see line 500.
type q
type echo "=code $?"\n
see =code 0
END
}

"$@"
