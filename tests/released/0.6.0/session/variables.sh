# Prints the variables of a step. The value is left out if it differs between runs.
env | grep -E '^(MESON_|(PYTHONPATH|RANK|WORLD_SIZE|LOCAL_RANK|MASTER_ADDR|MASTER_PORT|[A-Z]+_RANK|[A-Z]+_WORLD_SIZE|TORCHELASTIC_RUN_ID|PYTHONHASHSEED|OMP_NUM_THREADS|POLARS_MAX_THREADS)=)' | while IFS='=' read -r name value; do
  case $name in
    MESON_PARAM_* | MESON_ITEM_* | MESON_STEP | MESON_ATTEMPT | MESON_ITERATION | MESON_GANG_RANK | MESON_GANG_SIZE)
      echo "variable $name=$value" ;;
    RANK | WORLD_SIZE | NODE_RANK | GROUP_RANK | ROLE_RANK | *_WORLD_SIZE) echo "variable $name=$value" ;;
    MESON_INPUT_*) echo "variable $name names a file with $(cat "$value")" ;;
    MESON_URL | MESON_LOG) ;; # These come from the caller of mesond.
    *) echo "variable $name" ;;
  esac
done
