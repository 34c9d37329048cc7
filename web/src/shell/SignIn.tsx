import { useMutation, useQueryClient } from "@tanstack/react-query";
import type { FormEvent } from "react";
import { api, client } from "../api/client";
import { startSignOn } from "../api/signOn";
import { Button } from "../parts/Button";
import { Problem } from "../parts/Problem";

/** Exchanges an access token or a sign-on for a cookie that scripts cannot read. */
export function SignIn() {
  const queries = useQueryClient();
  const { mutate, error, isPending } = useMutation({
    mutationFn: async (token: string) => {
      const { error } = await client.POST("/v1/session", { body: { token } });
      if (error) throw error;
    },
    onSuccess: () => queries.resetQueries(),
    meta: { showsErrors: true },
  });
  const { data: providers = [] } = api.useQuery("get", "/v1/sign-on");
  const signOn = useMutation({ mutationFn: startSignOn, meta: { showsErrors: true } });
  const submit = (event: FormEvent<HTMLFormElement>) => {
    event.preventDefault();
    mutate(String(new FormData(event.currentTarget).get("token")).trim());
  };
  return (
    <main className="sign-in">
      <form className="card" onSubmit={submit}>
        <h1>Sign in to Meson</h1>
        {providers.map(({ name }) => (
          <Button key={name} look="primary" busy={signOn.isPending} onClick={() => signOn.mutate(name)}>
            Sign in with {name}
          </Button>
        ))}
        {signOn.error && <Problem error={signOn.error} />}
        <label>
          Access token
          <input name="token" type="password" className="search" autoComplete="current-password" required autoFocus />
        </label>
        {error && <Problem error={error} />}
        <Button type="submit" look={providers.length > 0 ? undefined : "primary"} busy={isPending}>
          Sign in
        </Button>
        <p className="muted">
          An administrator creates tokens with <code>mesonctl token create</code>.
        </p>
      </form>
    </main>
  );
}
