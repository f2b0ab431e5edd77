# Stands in for the commands of the manual that would change the machine. walkthrough.ts loads it before each block.
# MACHINE takes the place of the root directory, INSTALLED is the node_modules with the package, and CHECKOUT is this repository.

# The service runs as nobody if the test may change its user, so that a wrong file mode in the manual fails.
service_id() { cat "$MACHINE/service-id"; }
useradd() {
  local nobody=65534
  if setpriv --reuid $nobody --regid $nobody --clear-groups test -x "$(command -v node)" -a -x "$INSTALLED" 2> /dev/null
  then echo $nobody:$nobody
  else echo "$(id -u):$(id -g)"
  fi > "$MACHINE/service-id"
}
chown() { command chown "${@/#orbitkv/$(service_id | cut -d: -f1)}"; }
chgrp() { command chgrp "${@/#orbitkv/$(service_id | cut -d: -f2)}"; }
apt-get() { mkdir -p "$MACHINE/etc/prometheus" "$MACHINE/etc/systemd/system"; }

npx() { "node_modules/.bin/$1" "${@:2}"; }
npm() {
  case "$*" in
    'init -y') echo '{ "type": "commonjs" }' > package.json ;;
    'pkg set type=module') echo '{ "type": "module" }' > package.json ;;
    'root --global') echo "$INSTALLED" ;;
    'install --global /path/to/orbitkv.tgz') PATH=$INSTALLED/.bin:$PATH ;;
    'install /path/to/orbitkv.tgz'*)
      mkdir -p node_modules/.bin
      ln -s "$INSTALLED/orbitkv" node_modules/
      ln -s "$INSTALLED/.bin/orbit" node_modules/.bin/
      for name in "${@:3}"; do
        ln -s "$CHECKOUT/node_modules/$name" node_modules/
        ln -s "$CHECKOUT/node_modules/.bin/$name" node_modules/.bin/
      done ;;
    *) echo "machine.sh has no stand-in for npm $*" >&2; return 1 ;;
  esac
}

# The value of a setting in the installed unit, with its paths moved below MACHINE.
unit() { sed -nE "s#([ =])/(etc|var)/#\1$MACHINE/\2/#g; s#^$1=##p" "$MACHINE/etc/systemd/system/orbitkv.service"; }

# Starts a command as systemd would: without the shell's variables, and with a log of its own.
daemon() {
  env -i PATH="$PATH" "${@:2}" > "$MACHINE/$1.log" 2>&1 < /dev/null &
  echo $! > "$MACHINE/$1.pid"
}

systemctl() {
  case "$*" in
    daemon-reload) if command -v systemd-analyze; then systemd-analyze verify "$MACHINE/etc/systemd/system/orbitkv.service"; fi ;;
    'enable --now orbitkv')
      local state=$MACHINE/var/lib/$(unit StateDirectory) user=()
      mkdir -p -m "$(unit StateDirectoryMode)" "$state"
      command chown "$(service_id)" "$state"
      if [ "$(service_id)" != "$(id -u):$(id -g)" ]; then
        user=(setpriv --reuid "$(service_id | cut -d: -f1)" --regid "$(service_id | cut -d: -f2)" --clear-groups)
      fi
      (cd "$(unit WorkingDirectory)" && daemon orbitkv $(unit Environment) "${user[@]}" $(unit ExecStart)) ;;
    'restart orbitkv')
      kill "$(cat "$MACHINE/orbitkv.pid")"
      while grep -qs . "/proc/$(cat "$MACHINE/orbitkv.pid")/cmdline"; do sleep 0.1; done
      systemctl enable --now orbitkv ;;
    'reload orbitkv') MAINPID=$(cat "$MACHINE/orbitkv.pid") bash -c "$(unit ExecReload | sed 's#^/bin/##')" ;;
    'restart prometheus')
      daemon prometheus prometheus --config.file "$MACHINE/etc/prometheus/prometheus.yml" \
        --storage.tsdb.path "$MACHINE/var/lib/prometheus" --web.listen-address "127.0.0.1:$PORT_9090" ;;
    *) echo "machine.sh has no stand-in for systemctl $*" >&2; return 1 ;;
  esac
}
