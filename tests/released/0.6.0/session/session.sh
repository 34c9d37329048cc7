# Uses `mesonctl` and the coordinator at $MESON_URL. Saves each JSON result in a file, and prints the variables of steps.
set -eu

# Saves the output of a command as NAME.json.
keep() { name=$1; shift; mesonctl "$@" --json > "$name.json"; }
# Saves the response of a route as NAME.json.
get() { curl -sSf "$MESON_URL$2" > "$1.json"; }
# Repeats `keep` until the output contains a text.
await() {
  text=$1; shift
  for _ in $(seq 3000); do
    keep "$@" && grep -q "$text" "$1.json" && return
    sleep 0.2
  done
  echo "not reached: $text in $*" >&2
  exit 1
}
# Prints the id in NAME.json.
id_in() { sed -n 's/^  "id": "\([^"]*\)".*/\1/p' "$1.json"; }

keep check check good.star -p month=2026-10
keep run-wait run good.star --param month=2026-10 --wait --force
good=$(id_in run-wait)
mesonctl logs "$good" | sed -n 's/.*variable //p'
keep status status "$good"
keep status-watch status "$good" --watch
keep history history "$good"
keep explain-ended explain "$good"
keep explain-loop explain "$good" each
keep explain-iteration explain "$good" each --iteration 0
keep profile profile good
keep artifacts artifacts list model
keep artifacts-show artifacts show model m1
mesonctl artifacts fetch model m1 --to fetched >&2
grep -q weights fetched
get get-iterations "/v1/runs/$good/steps/each/iterations?limit=1"
get get-logs "/v1/runs/$good/logs"
get get-definition "/v1/runs/$good/definition"
get get-run-id "/v1/run-id?workflow=good"
get get-replicas /v1/cluster/replicas
get get-health /health
curl -sS "$MESON_URL/v1/nothing" > get-error.json

keep run run bad.star
bad=$(id_in run)
await '^  "state": "failed"' status-failed status "$bad"
keep explain-failed explain "$bad" fail_now
keep retry-dry retry "$bad" --dry-run
keep retry retry "$bad" --from fail_now
await '^  "state": "failed"' status-failed status "$bad"
keep retry-wait retry "$bad" --wait || test $? = 1
keep history-failed history "$bad"

busy=$(mesonctl run busy.star)
await '"training"' status-running status "$busy"
await '"once_drained"' explain-gang explain "$busy" many
await '"once_drained"' explain-waiting explain "$busy" large
keep explain-running explain "$busy" runs
keep explain-run explain "$busy"
await '"stacks": "' stacks stacks "$busy" runs
keep pool pool list
keep runs runs --limit 10
keep cancel cancel "$busy" --reason enough
await '^  "state": "cancelled"' status-cancelled status "$busy"

keep pool-release pool release default
keep cluster-status cluster status
keep certs-init certs init certs --cluster example --nodes 1-2
keep certs-issue certs issue certs --node 3
keep certs-show certs show certs

echo hidden | keep secret-set secret set password
keep secret-list secret list
keep limit-set limit set warehouse 2
keep limit-list limit list
keep token-create token create --role author --name robot --owner ml --expires 1h
keep token-list token list
mesonctl context add test --url "$MESON_URL" >&2
keep context-list context list
keep step step good.star each --set part=a --from "$good"
keep logs-search logs "$bad" --search data

keep deploy deploy nightly.star --note first
sed -i 's/Again/Once more/' nightly.star
mesonctl deploy nightly.star >&2
keep workflow-show workflow show nightly
keep workflow-versions workflow versions nightly
keep workflow-diff workflow diff nightly 1 2
keep schedule-list schedule list
keep schedule-next schedule next nightly --limit 1
keep schedule-pause schedule pause nightly --note holiday
keep schedule-resume schedule resume nightly

keep run-registered run nightly@2 --tag team=ml --key one --pause-before extra
nightly=$(id_in run-registered)
keep signal signal ready rows=3
await '"review"' approvals approvals
keep approve approve "$nightly" review --choice publish --note good
await '"paused": {' status-paused status "$nightly"
keep skip skip "$nightly" extra
keep resume resume "$nightly"
await '"second"' approvals approvals
keep pause pause "$nightly" --note wait
mesonctl resume "$nightly" >&2
keep reject reject "$nightly" second --note no
await '^  "state": "failed"' status-registered status "$nightly"
keep runs-where runs --where "tags.team == 'ml'"
keep workflows workflows
busy=$(mesonctl run busy.star)
await "$busy" runs-running runs --state running
keep cancel-where cancel --where "workflow == 'busy'" --yes

keep run-training run training.star --wait
training=$(id_in run-training)
keep status-verbose status "$training" --verbose
keep history-training history "$training" --verbose
keep metrics metrics "$training"
keep metrics-step metrics "$training" train
keep cost cost "$training"
get get-trials "/v1/runs/$training/steps/train/iterations"
get get-definition-training "/v1/runs/$training/definition"

mkdir upload
echo first > upload/part
keep artifacts-put artifacts put table t1 upload
echo second > upload/part
mesonctl artifacts put table t2 upload >&2
keep alias-set alias set table@champion t1
mesonctl alias set table@champion t2 >&2
keep alias-back alias back table@champion
keep alias-list alias list
keep alias-history alias history table@champion
mesonctl artifacts fetch table @champion --file part >&2
grep -q first part
keep alias-delete alias delete table@champion

keep check-python check words.py:words
keep run-python run words.py --param file=@part --param others=a,b --wait
grep -q 'first a b' run-python.json
mesonctl logs "$(id_in run-python)" | sed -n 's/.*variable //p'
keep deploy-python deploy words.py

keep runs-metrics runs --workflow training --metrics
keep runs-lowest runs --workflow training --lowest loss --last
get get-scores "/v1/runs/$training/scores"

keep run-dynamic run calls.py --wait
keep history-dynamic history last --verbose
get get-definition-dynamic "/v1/runs/$(id_in run-dynamic)/definition"

# A command gets a copy of its folder, which must not change with the results of this session.
mkdir project
cp resume.sh project
in_project() { name=$1; shift; (cd project && mesonctl run --json --detach --name resumes --checkpoint out "$@" -- sh resume.sh) > "$name.json"; }
in_project run-command --cpus 0.5 --mem 64m --env MODE=fast --option timeout=1h
command=$(id_in run-command)
await '^  "state": "failed"' status-command status "$command"
keep checkpoint checkpoint "$command" resume --to checkpoint
grep -q fast checkpoint/state
in_project run-from --from "$command" --keep-checkpoints --env MODE=slow
await '^  "state": "succeeded"' status-continued status "$(id_in run-from)"
mesonctl fetch last --to written >&2
grep -q fast written/model.txt
keep alias-set-run alias set resumed@champion last
keep promote promote last resumed@challenger
keep status-alias status resumed@champion
keep artifacts-show-alias artifacts show resumed@champion
mesonctl fetch resumed@champion --to champion >&2
grep -q fast champion/model.txt

# Each of these commands appends a line to the real folder, or to its copy.
with_lines() { name=$1; shift; (cd project && mesonctl run --json --name lines "$@" -- sh -c 'echo line >> lines') > "$name.json"; }
with_lines run-promote --copy --promote lines@champion
mesonctl fetch lines@champion --to promoted >&2
grep -q line promoted/lines
with_lines run-in-place --in-place
grep -q line project/lines
with_lines run-schedule --schedule '0 6 29 2 *'
mesonctl schedule list | grep -q lines
printf '[tool.meson]\nin-place = true\n' > project/pyproject.toml
with_lines run-keep-code --keep lines --keep-code
with_lines run-copy --copy
test "$(wc -l < project/lines)" = 2
rm project/pyproject.toml
cp chain.py project
(cd project && mesonctl run chain.py --wait >&2)
grep -q real project/chained

(cd project && mesonctl run --json --name twice --resume -- sh -c 'echo line >> twice; test $(wc -l < twice) = 2') > run-resume.json
(cd project && mesonctl run --json --name placed --search rate=1,2 --minimize loss --placeholders -- sh -c 'echo 1 loss {rate} >> $MESON_METRICS') > run-placeholders.json

keep run-scores run scores.star --wait
scores=$(id_in run-scores)
mesonctl logs | grep -q evaluated
keep run-repeat run scores.star --from last --repeat evaluate --wait
keep run-reuse run scores.star --from-run "$scores" --param r2=0.75 --reuse evaluate --watch
grep -q '"r2": 0.5' run-reuse.json
keep run-dry run scores.star --from "$scores" --param r2=0.25 --dry-run
keep compare compare "$scores" last --verbose
get get-run-name "/v1/run-name?name=last"
keep status-last status
keep runs-highest runs --workflow scores --highest evaluate.r2
keep profile-run profile last
mesonctl status | grep -q evaluate
keep runs-list runs list
keep run-list run list
keep run-view run view last
keep run-watch run watch last
keep workflow-list workflow list
keep secret-ls secret ls
mesonctl download lines@champion --to downloaded >&2
grep -q line downloaded/lines

busy=$(mesonctl run busy.star)
keep cancel-force cancel "$busy" --force
keep cluster-prepare cluster prepare prepared --hosts 127.0.0.1 --store "$PWD/store" --pool mesos:http://127.0.0.1:5050
keep cluster-shape cluster shape
keep cluster-verify cluster verify
get get-losses /v1/cluster/losses
keep store store
keep artifacts-delete artifacts delete table t2
keep delete-where delete --where "workflow == 'resumes'" --yes
keep store-free store free --older-than 1h --yes

keep owner-residency owner set clinic --residency local
keep owner-set owner set ads --private false --closed true --shares-with ml
keep owner-list owner list
keep signal-owner signal ready --owner ads
keep token-list-sign-on token list --sign-on

keep backup backup saved --partial
keep delete delete "$bad"
keep workflow-delete workflow delete nightly
keep limit-remove limit remove warehouse
keep secret-remove secret remove password
mesonctl token revoke robot >&2
mesonctl workflow rm lines >&2
mesonctl context remove test >&2
