case "$(scala -version 2>&1)" in
  *"code runner version: "*) script=$1; shift; exec scala run "$script" -- "$@" ;;
  *) exec scala "$@" ;;
esac
