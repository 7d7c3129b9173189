"""Generate scripts from the grammar, builtins, operators and variables of bash's manual, not from our subset.

The scripts are harmless: command names and everything that is written, removed or entered come from fixed lists, whose
paths are below the working directory. The builtins that signal or suspend a process are left out.

    python -m tests.programs.fuzzing.bash_grammar [COUNT]
"""

import os
import re
import subprocess
import sys
from collections import Counter
from random import Random
from string import ascii_letters
from tempfile import TemporaryDirectory

from pykbroker.testing.docker.containers.shell.system import Abort
from tests.support.run.stub_system import interpreted

PRELUDE = """A='a b' B=k=v:2 E= N=2; L=(x 'y z' ''); mkdir d; printf 'b 2\\na:1\\n\\nlast' > f; echo 1 > d/g
echo 'echo "s $# $1"; B=sourced; shift' > s
"""
EPILOGUE = """
printf '<%s>' $? "${A-unset}" "${B-unset}" "${N-unset}" "${U-unset}" "${L[@]}" "$@" * d/*; cat f n"""
RULES = {
    "name": "A | A | B | E | N | U | L",
    "special": """BASH | BASHOPTS | BASHPID | BASH_ARGC | BASH_ARGV0 | BASH_COMMAND | BASH_LINENO | BASH_REMATCH
        | BASH_SOURCE | BASH_SUBSHELL | BASH_VERSINFO | BASH_VERSION | CDPATH | COLUMNS | DIRSTACK | EPOCHSECONDS
        | EUID | FUNCNAME | GLOBIGNORE | GROUPS | HISTCMD | HOME | HOSTTYPE | IFS | IFS | LINENO | MACHTYPE
        | OLDPWD | OPTARG | OPTERR | OPTIND | OSTYPE | PIPESTATUS | POSIXLY_CORRECT | PPID | PS1 | PS4 | PWD
        | RANDOM | REPLY | SECONDS | SHELL | SHELLOPTS | SHLVL | SRANDOM | TERM | UID | _""",
    "parameter": "«name» | «name» | «name» | 0 | 1 | 3 | @ | * | # | ? | L[@] | L[*] | L[«number»] | «rare_parameter»",
    "rare_parameter": "«special» | «special» | - | 10 | A[@] | U[@] | L[N] | !A | !L[@]",
    "operator": ":- | - | := | = | :+ | + | :? | ? | # | ## | % | %% | «rare_operator»",
    "rare_operator": "/ | // | /# | ^ | ^^ | , | ,, | : | @Q",
    "number": "0 | 1 | 1 | 2 | 3 | -1 | -5 | 010 | 300 | +1",
    "term": "«number» | «number» | N | $N | «name» | («sum») | «rare_term»",
    "rare_term": """N++ | --N | -N | !N | ~N | 0x1f | 2#11 | 1_0 | 1.5 | True | 0b1 | 1 ? 2 : 3
        | 9223372036854775808 | «special»""",
    "sum": "«term» | «term» «arithmetic» «term» | «term»«arithmetic»«term»",
    "arithmetic": "+ | - | * | / | % | + | - | ** | << | < | == | & | && | = | += | , | //",
    "pattern": """* | a* | *b | ? | *:* | [a-k]* | [!a] | [^a]* | []a] | [b-a] | [[:alpha:]] | \\* | '*' | "$A" | $B
        | @(a) | [""",
    "expansion": """$«name» | ${«parameter»} | ${«parameter»} | ${#«parameter»} | ${«parameter»«operator»«atom»}
        | ${«parameter»«operator»«pattern»} | $((«sum»))
        | $( «simple» ) | `echo «text»` | $(< «path»)""",
    "text": """a | b | x.y | 1 | k=v | '' | "" | 'a  b' | ' a ' | a\\ b | 'a\\tb' | 'a\\' | -n | % | a,b | a:
        | «rare_text»""",
    "rare_text": """~ | ~+ | ~root | x=~ | a:~ | {a,b} | {1..3} | {3..1} | {01..2} | {a..c} | {} | $'a' | $"a"
        | $[1+1] | $. | a#b | ! | d/* | */g | */ | [d]/g | .* | ? | [fs] | '\\0101' | '\\x41' | '\\xe9' | '\\c'
        | '\\"' | '\\E' | -- | - | --help | <(:)""",
    "atom": '«text» | «text» | $«name» | "$«name»" | "$@" | $*',
    "word": '«atom» | «atom» | «expansion» | "«expansion»" | «atom»«expansion»',
    "words": "«word» | «word» | «word» «word» | «nothing»",
    "nothing": "",
    "path": "f | f | f | n | n | d | d/ | d/g | d/n | n/m | ./f | f/ | f/x | n/../f | s | ''",
    "flag": "«nothing» | «nothing» | «nothing» | «nothing» | «nothing» | -«letter» | --",
    "letter": " | ".join(ascii_letters),
    "assignment": """«name»=«word» | «name»=«word» | «name»+=«word» | «name»=(«words») | «name»+=(«words») | IFS=:
        | IFS= | IFS=' =' | «name»=«word» | «rare_assignment»""",
    "rare_assignment": "L=([1]=a) | L[1]=a | «special»=1 | «special»=1",
    "unary": "-e | -f | -d | -s | -x | -r | -w | -«letter»",
    "binary": "= | == | != | -eq | -ne | -lt | -ge | -nt | =~ | -a | -o",
    "test": """«word» | -n «word» | -z «word» | «unary» «path» | «unary» «path» | «word» «binary» «word»
        | $N «binary» «number» | ! «test» | "$A" == «pattern»""",
    "option": """-e | -e | -u | -a | +e | -o pipefail | -«letter» | -o | -o noglob | -o noclobber | -o posix
        | -o errtrace | - | +""",
    "format": "%s | '%s\\n' | '[%s|%s]' | %d | %03d | %5s | %-3s. | %05s | %.1s | %«letter» | %% | «text»",
    "builtin": """: «words» | true | false | echo «flag» «words» | echo -e «words» | printf «flag» «format» «words»
        | test «test» | [ «test» ] | set «option» | set «option» | set -- «words» | set «atom» | shift
        | shift «number» | «declare» «flag» «name» | «declare» «assignment» | «declare» | unset «flag» «name»
        | unset IFS | unset «flag» fn | read «flag» A U < «path» | read -r <<< «word»; echo "[$REPLY]"
        | read -ra «name» <<< «word» | IFS=', ' read «flag» -a L <<< «word»
        | IFS=: read -r A B <<< «word» | cd «flag» «path» | pwd «flag» | «jump» | «jump» «number» | «jump» 1 2
        | . ./s «words» | source ./«path» | eval «flag» 'A=$B;' «jump» | fn «words»
        | trap 'echo trapped $?' «signal» | trap 'exit 4' «signal» | trap - «signal» | trap | wait «flag»
        | wait 99999 | «wrapper» «inner» | exec «redirection»
        | bash «option» -c 'echo "$0 $A $L $1"; false; echo $U' «words» | bash s «words» | ./s
        | «other» «flag» «text» | «other» | command -v «inner» > /dev/null | umask 022""",
    "declare": "export | export | local | readonly | declare",
    "jump": "break | continue | return | exit",
    "signal": "EXIT | EXIT | 0 | ERR | DEBUG | RETURN | INT TERM | SIGHUP | exit | BAD",
    "wrapper": "command | builtin | exec | env | env A=1 | env -u A | nohup | timeout 99 | time",
    "inner": "echo a | fn | cd d | false | : | export U=1 | exit 3",
    "other": """alias | bg | bind | caller | compgen | complete | dirs | disown | enable | fg | getopts | hash
        | help | jobs | let | logout | mapfile | popd | readarray | shopt | times | type | typeset | ulimit | umask
        | unalias""",
    "expression": """a | ^a | 't$' | . | 'a\\|b' | 'a|ab' | '[0-9]' | 'a*' | '*a' | 'a+' | 'a+?' | '\\w' | '\\t'
        | 'a\\{1\\}' | '(?i)A' | a^ | '$a' | ''""",
    "grep_flag": "«flag» | -c | -o | -v | -q | -E | -F | -x | -w | -i | -oE | -ov | -s",
    "filter": """cat «flag» | grep «grep_flag» «expression» | head -n «number» | tail -n «number» | head -1 | sort
        | sort -u | wc -l | wc -w | cut -d: -f«number» | cut -d' ' -f2- | awk '{print $2}' | tr «text» «text»
        | tr -d «text» | tr «set» «set» | tr -d «set»""",
    "set": "a-z | A-Z | 0-9a-c | z-a | '[a-z]' | '[:upper:]' | '[:lower:]' | '[:space:]' | '[:alnum:]_' | '[a*]' | _",
    "utility": """«filter» «path» | «filter» «path» «path» | «filter» < f | tee «path» < s | tee -a «path» < s
        | mkdir «path» | mkdir -p «path» | mkdir «flag» «path» «path» | rm «flag» «path» | rm -f «path»
        | rm -rf «path» | cp «path» «path» | cp -v f n | cp f s «path» | touch «path» | chmod «mode» «path»
        | chmod «mode» s; ./s | basename «path» | basename «atom» «atom» | dirname «path» | dirname «atom» «atom»
        | seq «number» «number» | sleep 0 | sleep | rm | mkdir | touch""",
    "mode": "+x | u+x | a+rx | 755 | 644 | -x | go-w | g=u | u=rwx,o= | +x,u=rw | bad",
    "redirection": """> «path» | > «path» | >> «path» | < «path» | >| n | <> n | > /dev/null | 2> /dev/null
        | &> /dev/null | >&2 | >&- | <&- | 3> n | 10> n | {U}> n | <<< «word» | > n > f""",
    "simple": """«builtin» | «builtin» | «builtin» | «utility» | «utility» | «assignment» | printf '[%s]' «words»
        | printf '[%s]' «words» | «assignment» «builtin» | «builtin» «redirection» | «assignment» «redirection»
        | [[ «test» ]]""",
    "list": "«command» | «command»; «simple» | «simple»; echo $?",
    "compound": """( «list» ) | { «list»; } | if «list»; then «list»; fi
        | if «simple»; then «simple»; elif «simple»; then :; else «list»; fi | for A in «words»; do «list»; done
        | for U; do «list»; done | while read -r U; do «list»; done < d/g
        | until «simple»; do echo once; break; done
        | case «word» in «pattern») «list» «case_end» *) echo other;; esac | [[ «test» && «test» || «test» ]]
        | «rare_compound»""",
    "case_end": ";; | ;; | ;; | ;& | ;;&",
    "rare_compound": """((«sum»)) | for ((U = 0; U < 2; U++)); do :; done | { } | ( )
        | if :; then fi | [[ ( «test» ) ]] | [[ ]] | { cat <<END\\n«word» \\$A\\\\nb\\nEND\\n}
        | { cat <<-END\\n\t«word»\\\\n\tb\\n\tEND\\n}
        | { cat <<-'END'\\n\t«word»\\n\tEND\\n}""".replace("\\n", "\r"),
    "command": """«simple» | «simple» | «simple» | «simple» | «compound» | «compound» | «compound» «redirection»
        | ! «simple» | «simple» && «command» | «simple» || «command» | «simple» |(cat > /dev/null)
        | echo «words» |«filter» | { «list»; } & wait $! | gn() { «list»; }; gn «words»
        | function hn { local «name»; «list»; }; «assignment» hn""",
    "script": 'fn() { echo "fn $A $*"; return 3; }\r«start»«commands»',
    "commands": "«simple» | «simple» | «command» | «command» | «simple»\r«command»",
    "start": "«nothing» | «nothing» | «nothing» | set -e; | set -u; | export A L;",
}
CHOICES = {name: re.split(r"[ \n]+\| ", text) for name, text in RULES.items()}
MAX_DEPTH = 12


def generate(seed: int) -> str:
    random = Random(seed)

    def expand(rule: str, depth: int) -> str:
        choice = random.choice(CHOICES[rule]) if depth < MAX_DEPTH else CHOICES[rule][0]
        return re.sub(r"«(\w+)»", lambda found: expand(found[1], depth + 1), choice)

    script = expand("script", 0).replace("\r", "\n")
    if "set -e" in script:
        # Versions of bash disagree on whether a failed `$(< FILE)` ends such a script.
        script = script.replace("$(< ", "$(cat < ")
    return script


def bash_command() -> list[str]:
    """Return the command for a bash that obeys the owner's permissions, as the interpreter does, even for root."""
    if os.geteuid() == 0:
        return ["setpriv", "--bounding-set=-dac_override", "--inh-caps=-dac_override", "bash"]
    return ["bash"]


def compare(body: str) -> str:
    """Return "same", "refused" or the difference. bash runs only what the interpreter has accepted."""
    script = PRELUDE + body + EPILOGUE
    with TemporaryDirectory() as folder:
        folder = os.path.realpath(folder)
        try:
            ours = interpreted(script, folder, "bash")
        except Abort:
            return "refused"
        real = subprocess.run(
            [*bash_command(), "-c", script, "name", "one", "two words"],
            cwd=folder,
            env={"PATH": os.defpath, "HOME": folder, "LC_ALL": "C"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=120,
        )
    expected = (real.returncode, real.stdout.decode(errors="surrogateescape"))
    return (
        "same"
        if ours[:2] == expected
        else f"{body}\n  bash {expected}\n  ours {ours[:2]}\n  {real.stderr[:200]!r}"
    )


if __name__ == "__main__":
    for result, count in Counter(
        compare(generate(seed)) for seed in range(int((*sys.argv, "2000")[1]))
    ).most_common():
        print(count, result)
